"""The lazy results of common libraries, returned by a decorated function."""

import asyncio
import gc
import io
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from multiprocessing.pool import ThreadPool

import django.conf
import django.http
import flask
import pytest
import rx.subject
import starlette.responses
from conftest import until
from test_aio import with_client
from test_scope import coroutine

from holdfast import Client, aio

django.conf.settings.configure()


def rows(client: Client, key: str) -> Iterator[bytes]:
    """Yield the number of holders, twice."""
    for _ in range(2):
        yield b"%d" % len(client.holders(key))


@pytest.mark.parametrize("collect", [list, tuple, set, dict.fromkeys, lambda futures: dict(enumerate(futures))])
def test_futures_keep_the_lock_until_all_are_done(client: Client, key: str, collect: Callable) -> None:
    futures = [Future(), Future()]
    result = collect(futures)
    assert client.lock(key)(lambda: result)() is result
    for future in futures:
        assert client.holders(key)
        future.set_result(None)
    assert not client.holders(key)


def test_a_pool_iterator_keeps_the_lock(client: Client, key: str) -> None:
    with ThreadPool(1) as pool:
        results = client.lock(key)(pool.imap)(str, [1])
        assert client.holders(key) and list(results) == ["1"] and not client.holders(key)


@pytest.mark.parametrize("respond", [flask.Response, lambda body: (flask.Response(body), {})])
def test_flask_streams_under_the_lock(client: Client, key: str, respond: Callable) -> None:
    app = flask.Flask(__name__)
    app.get("/")(client.lock(key)(lambda: respond(rows(client, key))))
    assert app.test_client().get("/").data == b"11" and not client.holders(key)


def test_django_streams_under_the_lock(client: Client, key: str) -> None:
    view = client.lock(key, wait=0)(lambda: django.http.StreamingHttpResponse(rows(client, key)))
    unsent = view()
    unsent.close()
    assert list(view()) == [b"1", b"1"] and not client.holders(key)


def test_starlette_streams_under_the_lock(client: Client, key: str) -> None:
    async def read() -> list[bytes]:
        return [chunk async for chunk in response.body_iterator]

    view = client.lock(key)(lambda: starlette.responses.StreamingResponse(rows(client, key)))
    view()  # discarded unsent
    response = view()
    gc.collect()
    assert asyncio.run(read()) == [b"1", b"1"]
    until(lambda: not client.holders(key))


@with_client
async def test_an_async_view_streams_under_the_lock(client: aio.Client, key: str) -> None:
    async def body():
        yield len(await client.holders(key))

    @client.lock(key)
    async def view():
        return starlette.responses.StreamingResponse(body())

    await view()  # discarded unsent
    response = await view()
    assert [chunk async for chunk in response.body_iterator] == [1]
    await client.acquire(key)


@with_client
async def test_unstarted_work_is_refused(client: aio.Client, key: str) -> None:
    @client.lock(key, wait=0)
    async def give(result):
        return result

    for result in rx.from_callable(pytest.fail), [coroutine(), coroutine()]:
        with pytest.raises(TypeError, match="await"):
            await give(result)
    subject = rx.subject.Subject()
    assert await give(subject) is subject


def test_other_results_end_the_lock(client: Client, key: str) -> None:
    events = "text/event-stream"
    for result in ([], (), {}, (Future(), "server"), (map(str, [1]), 1), flask.Response("text"),
                   django.http.FileResponse(io.BytesIO()), flask.Response(rows(client, key), mimetype=events),
                   django.http.StreamingHttpResponse(rows(client, key), content_type=events),
                   starlette.responses.StreamingResponse(rows(client, key), media_type=events)):
        assert client.lock(key)(lambda: result)() is result and not client.holders(key)
