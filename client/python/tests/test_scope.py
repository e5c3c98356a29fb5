"""Reuse of the result of lock and lock_all, and its use as a decorator, in the client for threads."""

import asyncio
import contextlib
import functools
import gc
import inspect
import itertools
import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

import pytest
from conftest import Cluster, until

import holdfast
from holdfast import Client, aio


def tokens(client: Client, key: str) -> list[int]:
    return [holder.token for holder in client.holders(key)]


def logged(function):
    @functools.wraps(function)
    def wrapper(*args):
        return function(*args)

    return wrapper


def callable_object(function):
    return type("Job", (), {"__call__": staticmethod(function)})()


DISGUISES = [lambda f: f, functools.partial, logged, callable_object, lambda f: callable_object(f).__call__,
             lambda f: lambda: f()]
disguises = pytest.mark.parametrize("disguise", DISGUISES, ids="plain partial wrapped object method lambda".split())


class Delegate:
    """Enters a context manager from frames that tell nothing about the block."""

    def __init__(self, inner) -> None:
        self.inner = inner

    def __enter__(self):
        return self.inner.__enter__()

    def __exit__(self, *details):
        return self.inner.__exit__(*details)


def test_every_use_has_every_option(client: Client, key: str) -> None:
    losses, cancel = queue.Queue(), holdfast.CancelToken()
    scope = client.lock_all(iter([key, key + "/2"]), on_lost=losses.put, cancel=cancel, value="v", lease=600)

    def lose() -> None:
        assert [h.value for each in (key, key + "/2") for h in client.holders(each)] == ["v", "v"]
        client.release(key, *tokens(client, key))
        losses.get(timeout=30)

    for _ in range(2):
        with pytest.raises(holdfast.LockLost), scope:
            lose()
        with pytest.raises(holdfast.LockLost):
            scope(lose)()
    cancel.cancel()
    with pytest.raises(holdfast.Cancelled):
        scope(pytest.fail)()


def test_nested_use_is_another_holder(client: Client, key: str) -> None:
    exclusive, pair = client.lock(key, wait=0), client.lock(key, limit=2, at_least=600)
    with exclusive as lock:
        with pytest.raises(holdfast.Timeout), exclusive:
            pytest.fail("entered twice")
        assert tokens(client, key) == [lock.token]
    with pair as outer:
        with pair as inner:
            pass
        assert outer.held and not inner.held
    assert [holder.released for holder in client.holders(key)] == [True, True]


@pytest.mark.parametrize("through", ["statement", "stack", "delegate"])
def test_blocks_may_end_in_any_order_and_thread(client: Client, key: str, through: str) -> None:
    scope = client.lock(key, shared=True)

    def block():
        if through == "stack":
            with contextlib.ExitStack() as stack:
                yield stack.enter_context(scope)
        else:
            with scope if through == "statement" else Delegate(scope) as lock:
                yield lock

    blocks = [block() for _ in range(3)]
    running = {each: next(each) for each in blocks}
    with ThreadPoolExecutor() as pool:
        for ending in blocks[1], blocks[0], blocks[2]:
            pool.submit(next, ending, None).result()
            assert not running.pop(ending).held or through == "delegate"
            assert all(lock.held for lock in running.values())
    assert not client.holders(key)


def test_threads_share_one_object(client: Client, key: str) -> None:
    scope, together = client.lock(key, limit=4, wait=200), threading.Barrier(4, timeout=60)

    def work(_: int) -> int:
        with scope as lock:
            together.wait()
            assert lock.token in tokens(client, key)
        assert not lock.held
        return lock.token

    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(work, range(40)))) == 40


def test_explicit_entry_outlives_its_manager(client: Client, key: str) -> None:
    token = client.lock(key).__enter__().token
    gc.collect()
    assert tokens(client, key) == [token]
    client.release(key, token)  # or the closed client would go on renewing it, and warn in the logs of later tests


def test_unused_lock_is_reported(client: Client, key: str, caplog: pytest.LogCaptureFixture) -> None:
    client.lock(key)
    assert "was never taken" in caplog.text


@pytest.mark.parametrize("kind", [Client, aio.Client])
def test_a_lock_is_no_condition(kind: type[Client], caplog: pytest.LogCaptureFixture) -> None:
    client = kind("127.0.0.1:1")
    for scope in client.lock("k", wait=0), client.lock_all(["a", "b"], wait=0):
        with pytest.raises(TypeError, match=r"with client\.lock\(key, wait=0\)"):
            if scope:
                pytest.fail("the work has started without the lock")
    del scope
    assert "was never taken" not in caplog.text


@disguises
@pytest.mark.parametrize("end", ["exhaust", "close", "discard", "throw"])
def test_generator_holds_the_lock_to_its_end(client: Client, key: str, disguise: Callable, end: str) -> None:
    seen = []

    def job():
        try:
            seen.append((yield len(client.holders(key))))
            try:
                yield len(client.holders(key))
            except KeyError:
                yield "caught"
            return "result"
        finally:
            seen.append(len(client.holders(key)))

    generator = client.lock(key)(disguise(job))()
    assert [next(generator), generator.send("sent")] == [1, 1]
    if end == "exhaust":
        with pytest.raises(StopIteration, match="result"):
            next(generator)
    elif end == "throw":
        assert generator.throw(KeyError()) == "caught"
        with pytest.raises(OSError):
            generator.throw(OSError())
    elif end == "close":
        generator.close()
    del generator
    assert seen == ["sent", 1] and not client.holders(key)


def test_generator_method_is_not_resumed_without_its_lock(client: Client, key: str) -> None:
    class Jobs:
        @client.lock(key)
        def run(self):
            yield
            pytest.fail("resumed")

    generator = Jobs().run()
    assert inspect.isgeneratorfunction(Jobs.run) and not client.holders(key)
    next(generator)
    client.release(key, *tokens(client, key))
    with pytest.raises(holdfast.LockLost):
        next(generator)


def test_lazy_result_keeps_the_lock(client: Client, key: str) -> None:
    scope, future = client.lock(key, wait=0), Future()
    mapped = scope(lambda: map(lambda _: len(client.holders(key)), "ab"))
    mapped()  # discarded before its first item
    assert list(mapped()) == [1, 1]
    assert list(scope(lambda: enumerate(itertools.chain(len(client.holders(key)) for _ in "a")))()) == [(0, 1)]
    data = zip([1], [2])
    assert scope(lambda: data)() is data and not client.holders(key)
    assert scope(lambda: future)() is future and client.holders(key)
    future.set_result(None)
    assert not client.holders(key)


async def coroutine(*_):
    pytest.fail("ran")


async def async_generator(*_):
    yield pytest.fail("ran")


def generator(*_):
    yield pytest.fail("ran")


@disguises
@pytest.mark.parametrize("job", [coroutine, async_generator, contextlib.contextmanager(generator)])
def test_what_cannot_be_locked_is_refused(client: Client, key: str, disguise: Callable, job: Callable) -> None:
    with pytest.raises(TypeError, match="holdfast.aio|@contextmanager"):
        client.lock(key)(disguise(job))()
    assert not client.holders(key)


@pytest.mark.parametrize("job", [coroutine, async_generator, generator])
def test_lazy_callbacks_are_refused(client: Client, key: str, job: Callable, caplog: pytest.LogCaptureFixture) -> None:
    for lead in job, logged(job):
        with pytest.raises(TypeError, match="^lead"):
            client.campaign(key, lead)
    with pytest.raises(TypeError, match="^on_lost"):
        client.acquire(key, on_lost=job)
    client.release(key, client.acquire(key, on_lost=logged(job)).token)
    until(lambda: "on_lost returned" in caplog.text)


def test_the_wrong_kind_of_with_is_refused(cluster: Cluster, client: Client, key: str) -> None:
    async def main() -> None:
        with pytest.raises(TypeError):
            async with client.lock(key):
                pytest.fail("ran")
        with pytest.raises(TypeError), aio.Client(cluster.endpoints).lock(key):
            pytest.fail("ran")

    asyncio.run(main())


def test_campaign_reports_once_why_it_cannot_run(cluster: Cluster, key: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "holdfast")
    with ThreadPoolExecutor() as pool, contextlib.closing(Client(cluster.endpoints, cluster_name="other")) as client:
        pool.submit(client.campaign, key, pytest.fail)
        until(lambda: caplog.text.count("WrongCluster") >= 2)
    assert [r.levelname for r in caplog.records if "WrongCluster" in r.getMessage()][:2] == ["WARNING", "INFO"]
