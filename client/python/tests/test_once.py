"""once and listed jobs as a program uses them, with threads and with asyncio."""

import asyncio
import inspect
import json
import subprocess
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress

import pytest
from conftest import BINARY, Cluster, finish, until

import holdfast
from holdfast import aio

NOWHERE = "127.0.0.1:1"


def await_result(cluster: Cluster, key: str, result: str) -> None:
    """Wait until the cluster lists that as the job's last result."""
    until(lambda: (cluster.job(key).get("last_run") or {}).get("result") == result)


def fail(_: object = None) -> None:
    raise OSError("disk full")


def with_aio[T](cluster: Cluster, main: Callable[[aio.Client], T]) -> T:
    async def run() -> T:
        async with aio.Client(cluster.endpoints) as locks:
            return await main(locks)

    return asyncio.run(run())


def test_a_failure_is_taken_over_and_a_success_is_skipped(cluster: Cluster, client: holdfast.Client, key: str) -> None:
    def first(lock: holdfast.Lock) -> None:
        others.extend(pool.submit(client.once, key, 600, lambda lock: lock.key) for _ in range(2))
        until(lambda: client.holders(key).waiters == 2)
        fail()

    others: list[Future] = []
    with ThreadPoolExecutor() as pool, pytest.raises(OSError, match="disk full"):
        client.once(key, 600, first)
    skipped, ran = sorted(other.result() for other in others)
    assert ran and not skipped
    assert json.dumps([ran, skipped]) == f'[[true, "{key}"], [false, null]]'
    await_result(cluster, key, "succeeded")


def test_the_command_shares_the_job(cluster: Cluster, client: holdfast.Client, key: str) -> None:
    subprocess.run([BINARY, "lock", key, "--once", "10m", "--", "true"], env=cluster.environment(), check=True)
    assert not client.once(key, 600, fail)


def test_a_skip_is_no_error_for_the_hooks(cluster: Cluster, key: str) -> None:
    calls = []
    hooks = holdfast.Hooks(done=lambda op, _key, _seconds, error: calls.append((op, error)))
    with holdfast.Client(cluster.endpoints, hooks=hooks) as client:
        assert client.once(key, 600, lambda _: None)
        calls.clear()
        assert not client.once(key, 600, fail)
    assert calls == [("acquire", None)]


def test_the_decorators(cluster: Cluster, client: holdfast.Client, key: str) -> None:
    def double(number: int) -> int:
        return 2 * number

    async def double_later(number: int) -> int:
        return 2 * number

    async def main(locks: aio.Client) -> None:
        for function in double, double_later:
            job = locks.once(f"{key}/{function.__name__}", 600)(function)
            assert inspect.iscoroutinefunction(job) and job.__qualname__ == function.__qualname__
            assert [await job(2), await job(number=3)] == [(True, 4), (False, None)]

    job = client.once(key, 600)(double)
    assert job.__qualname__ == double.__qualname__
    assert [job(2), job(number=3)] == [(True, 4), (False, None)]
    with_aio(cluster, main)
    with pytest.raises(TypeError, match="holdfast.aio"):
        client.once(key, 600)(double_later)
    with pytest.raises(TypeError, match="holdfast.aio"):
        client.once(key, 600, double_later)


@pytest.mark.parametrize("kind", [holdfast.Client, aio.Client])
def test_a_missing_function_is_reported(kind: type, caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(TypeError, match="got no function"):
        bool(kind(NOWHERE).once("k", 600))
    with pytest.raises(TypeError, match="expected a function"):
        kind(NOWHERE).once("k", 600, None)  # as from once(key, period, job())
    kind(NOWHERE).once("k", 600)(fail)
    assert not caplog.messages

    kind(NOWHERE).once("k", 600)
    assert "once('k', ...) got no function" in caplog.text


@pytest.mark.parametrize("kind", [holdfast.Client, aio.Client])
@pytest.mark.parametrize("given", [
    {"period": 0}, {"period": 0.9}, {"period": 86401}, {"period": "10m"}, {"period": fail}, {"key": "k" * 499},
    {"limit": 2}, {"shared": True}, {"at_least": 60}, {"renew": False}, {"listed": True}, {"timeout": 1},
], ids=lambda given: next(iter(given)))
def test_a_decorator_refuses_invalid_options_at_once(kind: type, given: dict[str, object]) -> None:
    with pytest.raises((ValueError, TypeError), match=next(iter(given))):
        kind(NOWHERE).once(**{"key": "k" * 498, "period": 600, **given})


@pytest.mark.parametrize("use, remedy", [
    (lambda client: client.lock("k", listed=True).__enter__(), "add at_least"),
    (lambda client: client.lock("k", listed=True, at_least=9, limit=2).__enter__(), "remove shared or limit"),
    (lambda client: client.lock_all(["a", "b"], listed=True, at_least=9).__enter__(), "use it with lock"),
    (lambda client: client.acquire("k", listed=True, at_least=9), "use it with lock"),
    (lambda client: client.campaign("k", fail, listed=True, at_least=9), "use it with lock"),
    (lambda client: client.acquire("k", period=600), "unknown option 'period'"),
])
def test_a_misplaced_option_is_refused(client: holdfast.Client, use: Callable, remedy: str) -> None:
    with pytest.raises((ValueError, TypeError), match=remedy):
        use(client)


def test_a_cancelled_function_is_told_and_is_no_success(cluster: Cluster, client: holdfast.Client, key: str) -> None:
    def job(lock: holdfast.Lock) -> None:
        stop.cancel()
        assert lock.expiring.is_set() and lock.held

    stop = holdfast.CancelToken()
    with pytest.raises(holdfast.Cancelled):
        client.once(key, 600, job, cancel=stop)
    await_result(cluster, key, "stopped")


def test_a_swallowed_cancellation_of_the_task_is_no_success(cluster: Cluster, key: str) -> None:
    async def main(locks: aio.Client) -> None:
        async def job(_: aio.Lock) -> None:
            limit.reschedule(0)
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

        with pytest.raises(TimeoutError):
            async with asyncio.timeout(None) as limit:
                await locks.once(key, 600, job)

    with_aio(cluster, main)
    await_result(cluster, key, "stopped")


def test_other_cancellations_do_not_stop_a_job(cluster: Cluster, key: str) -> None:
    async def job(_: aio.Lock) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.Event().wait(), 0.001)

    async def main(locks: aio.Client) -> holdfast.OnceResult:
        asyncio.current_task().cancel()
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(0)
        return await locks.once(key, 600, job)

    assert with_aio(cluster, main)


@pytest.mark.parametrize("use_aio", [False, True])
def test_a_function_that_releases_its_lock_keeps_the_key(cluster: Cluster, client: holdfast.Client, key: str,
                                                         use_aio: bool) -> None:
    def job(lock: holdfast.Lock) -> bool:
        lock.release()
        return lock.held and bool(client.holders(key))

    async def async_job(lock: aio.Lock) -> bool:
        await lock.release()
        return lock.held and bool(await asyncio.to_thread(client.holders, key))

    if use_aio:
        result = with_aio(cluster, lambda locks: locks.once(key, 600, async_job))
    else:
        result = client.once(key, 600, job)
    assert result == (True, True)
    assert not client.once(key, 600, fail)


def test_a_broken_lock_is_reported_beside_the_success(client: holdfast.Client, cluster: Cluster, key: str) -> None:
    with holdfast.Client(cluster.endpoints) as operator, pytest.raises(holdfast.LockLost, match="success is recorded"):
        client.once(key, 600, lambda lock: operator.release(key, lock.token), lease=3600)
    assert not client.once(key, 600, fail)


def rows(result: str):
    yield 1
    if result == "failed":
        fail()


async def async_rows(result: str):
    for row in rows(result):
        yield row


def end_future(future: Future, result: str) -> Future:
    match result:
        case "succeeded":
            future.set_result(1)
        case "failed":
            future.set_exception(OSError())
        case "stopped":
            future.cancel()
    return future


@pytest.mark.parametrize("result", ["succeeded", "failed", "stopped"])
@pytest.mark.parametrize("work", ["generator", "future", "finished future"])
@pytest.mark.parametrize("use_aio", [False, True])
def test_unfinished_work_decides_the_result(cluster: Cluster, client: holdfast.Client, key: str, use_aio: bool,
                                            work: str, result: str, caplog: pytest.LogCaptureFixture) -> None:
    def job(_: object) -> object:
        if work == "generator":
            return rows(result)
        return [Future() if work == "future" else end_future(Future(), result)]

    def end(value) -> None:
        if work != "finished future":
            assert client.holders(key) and not client.holders(key + ".holdfast-once")
        if work == "future":
            end_future(value[0], result)
        elif work == "generator":
            with suppress(OSError):
                value.close() if result == "stopped" else list(value)
        await_result(cluster, key, result)

    async def main(locks: aio.Client) -> None:
        await asyncio.to_thread(end, (await locks.once(key, 600, job)).value)

    with_aio(cluster, main) if use_aio else end(client.once(key, 600, job).value)
    assert bool(client.holders(key + ".holdfast-once")) == (result == "succeeded")

    # once has returned, so only the log shows these endings. A generator's exception reaches its consumer.
    assert caplog.text.count("was not completed") == (result == "stopped")
    assert caplog.text.count("has failed in a future") == (result == "failed" and work != "generator")


@pytest.mark.parametrize("result", ["succeeded", "failed", "stopped"])
def test_an_async_generator_decides_the_result(cluster: Cluster, key: str, result: str) -> None:
    async def main(locks: aio.Client) -> None:
        _, generator = await locks.once(key, 600)(async_rows)(result)
        with suppress(OSError):
            await generator.aclose() if result == "stopped" else [row async for row in generator]

    with_aio(cluster, main)
    await_result(cluster, key, result)


ONCE = {
    "threads": "def once(job, period=600): return client.once(sys.argv[1], period, job)",
    "asyncio": """
import asyncio, holdfast.aio
locks = holdfast.aio.Client.from_env()
def once(job, period=600): return runner.run(locks.once(sys.argv[1], period, job))
runner = asyncio.Runner()
""",
}


def script_errors(cluster: Cluster, key: str, driver: str, script: str, exit_code: int = 0) -> list[str]:
    """Run a script that does not configure logging, and return the lines of its stderr."""
    with cluster.python(f"{ONCE[driver]}\n{script}", key, before="import os; os.dup2(1, 2)") as process:
        return finish(process, exit_code).splitlines()


@pytest.mark.parametrize("driver", ONCE)
def test_the_next_tick_warns_under_the_default_logging(cluster: Cluster, key: str, driver: str) -> None:
    # The first run lasts for longer than the period, and ends only when the second call waits for it.
    script = """
def first(_):
    time.sleep(2.5)
    started.set()
    while not client.holders(sys.argv[1]).waiters:
        time.sleep(0.01)

started = threading.Event()
threading.Thread(target=client.once, args=(sys.argv[1], 2, first)).start()
started.wait()
assert not once(print, period=2)
"""
    warning, = script_errors(cluster, key, driver, script)
    assert key in warning and "was due" in warning and "succeeded only while this one waited" in warning


@pytest.mark.parametrize("driver", ONCE)
@pytest.mark.parametrize("code, warns", [(0, True), (None, True), (3, False)])
def test_an_exit_is_no_success_and_warns_if_it_looks_like_one(cluster: Cluster, key: str, driver: str,
                                                              code: int | None, warns: bool) -> None:
    errors = script_errors(cluster, key, driver, f"once(lambda _: sys.exit({code}))", exit_code=code or 0)
    assert [key in line and "sys.exit(0)" in line and "return" not in line for line in errors] == [True] * warns
    await_result(cluster, key, "stopped")


@pytest.mark.parametrize("script", [
    "once(lambda _: None); sys.exit(0)",
    "with client.lock(sys.argv[1]): sys.exit(0)",
    "with client.lock(sys.argv[1], at_least=60, listed=True): sys.exit(0)",
    "rows = client.lock(sys.argv[1])(lambda: map(str, [1]))()",
])
def test_an_exit_that_repeats_no_job_is_silent(cluster: Cluster, key: str, script: str) -> None:
    assert not script_errors(cluster, key, "threads", script)


@pytest.mark.parametrize("driver", ONCE)
@pytest.mark.parametrize("then, warns", [
    pytest.param("", True, id="unread"),
    pytest.param("next(result.value)", True, id="partly read"),
    pytest.param("client.close()", True, id="closed"),
    pytest.param("del result", True, id="dropped"),
    pytest.param("list(result.value)", False, id="read"),
    pytest.param("os.wait() if os.fork() else sys.exit(); list(result.value)", False, id="read after a fork"),
])
def test_a_script_that_leaves_the_iterator_unread_warns(cluster: Cluster, key: str, driver: str, then: str,
                                                        warns: bool) -> None:
    script = f"""
import warnings
from concurrent.futures import ThreadPoolExecutor
warnings.simplefilter("ignore", DeprecationWarning)  # of a fork beside threads
with ThreadPoolExecutor() as pool:
    result = once(lambda _: pool.map(str, [1, 2]))
{then}
"""
    errors = script_errors(cluster, key, driver, script)
    assert [key in line and "left unread" in line for line in errors] == [True] * warns


def test_a_result_that_cannot_be_held_is_a_failure(cluster: Cluster, client: holdfast.Client, key: str) -> None:
    with pytest.raises(TypeError, match="coroutine"):
        client.once(key, 600, lambda _: asyncio.sleep(0))
    await_result(cluster, key, "failed")


@pytest.mark.parametrize("raised, result", [(None, "succeeded"), (OSError, "failed"), (KeyboardInterrupt, "stopped")])
@pytest.mark.parametrize("use_aio", [False, True])
def test_a_listed_block_reports_its_result_and_keeps_its_hold(cluster: Cluster, client: holdfast.Client, key: str,
                                                              use_aio: bool, raised: type | None, result: str) -> None:
    async def main(locks: aio.Client) -> None:
        with suppress(raised or ()):
            async with locks.lock(key, at_least=600, listed=True):
                if raised:
                    raise raised

    if use_aio:
        with_aio(cluster, main)
    else:
        with suppress(raised or ()), client.lock(key, at_least=600, listed=True):
            if raised:
                raise raised
    await_result(cluster, key, result)
    assert client.holders(key)[0].released
