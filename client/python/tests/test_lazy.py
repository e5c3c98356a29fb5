"""The lazy results of common libraries, returned by a decorated function."""

import asyncio
import gc
import inspect
import io
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from multiprocessing.pool import ThreadPool

import django.conf
import django.http
import flask
import pytest
import rx.subject
import starlette.responses
from conftest import Cluster, until
from test_aio import with_client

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


@pytest.mark.parametrize("data", [io.BytesIO(b"a"), io.StringIO("a"), "a", [b"a"], (b"a",), iter([b"a"])], ids=type)
def test_data_in_memory_ends_the_lock(client: Client, key: str, data: object) -> None:
    for kind in starlette.responses.StreamingResponse, flask.Response, django.http.StreamingHttpResponse:
        response = kind(data)
        assert client.lock(key)(lambda: response)() is response and not client.holders(key)


def test_starlette_sends_a_file_under_the_lock(client: Client, key: str) -> None:
    with open(__file__, "rb") as file:
        response = client.lock(key)(starlette.responses.StreamingResponse)(file)
        assert response and client.holders(key)


async def break_off(response: Callable, how: str, message_type: str) -> None:
    """Send response as an ASGI server does, up to the first message of this type."""
    gone = asyncio.Event()

    async def receive() -> dict:
        await gone.wait()
        return {"type": "http.disconnect"}

    async def send(message: dict) -> None:
        if message["type"] != message_type:
            return
        if how == "error":
            raise OSError
        if how == "disconnect":
            gone.set()
        else:
            sending.cancel()
        await asyncio.Event().wait()

    sending = asyncio.create_task(response({"type": "http"}, receive, send))
    with suppress(OSError, asyncio.CancelledError):
        await sending


@pytest.mark.parametrize("how", ["disconnect", "error", "cancel"])
@pytest.mark.parametrize("stage", ["start", "body"])
@pytest.mark.parametrize("threaded", [False, True])
def test_an_interrupted_response_cleans_up_and_frees_its_keys(cluster: Cluster, client: Client, key: str, how: str,
                                                              stage: str, threaded: bool) -> None:
    holders_at_cleanup = []

    def body():
        try:
            yield b"row"
        finally:
            holders_at_cleanup.append(len(client.holders(key)))

    async def async_body():
        try:
            yield b"row"
        finally:
            holders_at_cleanup.append(len(await asyncio.to_thread(client.holders, key)))

    async def main() -> None:
        async with aio.Client(cluster.endpoints) as async_client:
            view = async_client.lock(key + "/outer")(client.lock(key)(starlette.responses.StreamingResponse))
            content = body() if threaded else async_body()
            response = await view(content)  # both stay referenced, as they are by a traceback
            await break_off(response, how, f"http.response.{stage}")
            await async_client.acquire_all([key, key + "/outer"], wait=10)
            assert holders_at_cleanup == ([1] if stage == "body" else [])

    asyncio.run(main())


@with_client
async def test_a_cancelled_response_keeps_the_lock_while_its_thread_runs(client: aio.Client, key: str) -> None:
    loop = asyncio.get_running_loop()
    holders = Future()

    def body():
        loop.call_soon_threadsafe(reading.cancel)
        time.sleep(0.1)  # for a release, if there were one
        holders.set_result(asyncio.run_coroutine_threadsafe(client.holders(key), loop).result())
        yield b"row"

    response = await client.lock(key)(starlette.responses.StreamingResponse)(body())
    reading = asyncio.ensure_future(anext(response.body_iterator))
    assert await asyncio.wrap_future(holders)
    await client.acquire(key)


@pytest.mark.parametrize("campaign", [False, True])
@pytest.mark.parametrize("observable", [False, True])
def test_deferred_work_is_refused(cluster: Cluster, key: str, campaign: bool, observable: bool) -> None:
    ran = []

    async def step() -> None:
        ran.append(True)

    async def work(*_: object):
        return rx.defer(ran.append) if observable else [step(), step()]

    async def main() -> None:
        async with aio.Client(cluster.endpoints) as client:
            subject = rx.subject.Subject()
            assert await client.lock(key)(asyncio.sleep)(0, subject) is subject
            with pytest.raises(TypeError, match="too late"):
                await (client.campaign(key, work) if campaign else client.lock(key)(work)())
            assert not await client.holders(key)

    asyncio.run(main())
    assert not ran


@pytest.mark.parametrize("campaign", [False, True])
def test_a_plain_function_may_not_return_coroutines(client: Client, key: str, campaign: bool) -> None:
    coroutine = asyncio.sleep(0)

    def work(*_: object):
        return {"first": coroutine}

    with pytest.raises(TypeError, match="too late"):
        client.campaign(key, work) if campaign else client.lock(key)(work)()
    assert inspect.getcoroutinestate(coroutine) == inspect.CORO_CLOSED


def test_other_results_end_the_lock(client: Client, key: str) -> None:
    events = "text/event-stream"
    for result in ([], (), {}, (Future(), "server"), (map(str, [1]), 1), flask.Response("text"),
                   django.http.FileResponse(io.BytesIO()), flask.Response(rows(client, key), mimetype=events),
                   django.http.StreamingHttpResponse(rows(client, key), content_type=events),
                   starlette.responses.StreamingResponse(rows(client, key), media_type=events)):
        assert client.lock(key)(lambda: result)() is result and not client.holders(key)
