"""holdfast.aio on a loop without add_reader and add_writer, like the default one on Windows."""

import asyncio
import inspect
import os
import select
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from conftest import PROJECT, ROOT, Cluster, finish, start_cluster, until

import holdfast
from holdfast import _aio_select, aio
from holdfast._aio_select import SelectThread
from holdfast._network import Network

Pair = tuple[socket.socket, socket.socket]


class WindowsLoop(asyncio.SelectorEventLoop):
    add_reader = asyncio.AbstractEventLoop.add_reader
    add_writer = asyncio.AbstractEventLoop.add_writer
    remove_reader = asyncio.AbstractEventLoop.remove_reader
    remove_writer = asyncio.AbstractEventLoop.remove_writer


def windows_select(readers: list[int], writers: list[int], others: list[int], timeout: float) -> tuple[list[int], ...]:
    """Reject empty lists, and report a failed connect only in the third list."""
    assert readers or writers or others
    readable, writable, _ = select.select(readers, writers, [], timeout)

    poller = select.poll()
    for fd in writable:
        poller.register(fd, select.POLLERR)
    failed = {fd for fd, _ in poller.poll(0)}
    return readable, list(set(writable) - failed), list(failed & set(others))


def run[T](main: Coroutine[Any, Any, T], loop: type[asyncio.AbstractEventLoop] = WindowsLoop) -> T:
    with asyncio.Runner(loop_factory=loop) as runner:
        return runner.run(asyncio.wait_for(main, 60))


def threads() -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if thread.name == "holdfast-select"]


def new_selector() -> SelectThread:
    return SelectThread(asyncio.get_running_loop(), is_needed=lambda: True)


async def report(add: Callable[..., None], sock: socket.socket) -> None:
    """Watch sock with add_reader or add_writer, and wait until it is reported."""
    reported = asyncio.Event()
    add(sock.fileno(), asyncio.Event.set, reported)
    await reported.wait()


@pytest.fixture(autouse=True)
def windows(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    monkeypatch.setattr(_aio_select, "_select", windows_select)
    monkeypatch.setattr(_aio_select, "CHECK_INTERVAL", 0.01)
    monkeypatch.setattr(Network, "_read_replies", lambda _: None)  # the timer's reads would hide a missing report
    yield
    until(lambda: not threads())
    assert not [record for record in caplog.get_records("call") if record.name == "asyncio" and record.exc_info]


@pytest.fixture
def no_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """The thread notices only what wakes it."""
    monkeypatch.setattr(_aio_select, "CHECK_INTERVAL", 3600)


@pytest.fixture
def pair() -> Iterator[Pair]:
    """Two connected sockets, of which only the first is readable."""
    readable, silent = socket.socketpair()
    with readable, silent:
        silent.send(b"x")
        yield readable, silent


async def contend(client: aio.Client, key: str) -> None:
    async def work() -> int:
        async with client.lock(key, wait=60) as lock:
            return lock.token

    tokens = await asyncio.gather(*(work() for _ in range(5)))
    assert len(set(tokens)) == 5


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.usefixtures("no_checks")
def test_one_thread_serves_a_client_until_it_closes(cluster: Cluster, secured: dict[str, str], key: str, tls: bool,
                                                    monkeypatch: pytest.MonkeyPatch) -> None:
    step = Network.step
    stepping = set()

    def record_step(network: Network, action: Callable[[], object]) -> None:
        stepping.add(threading.current_thread())
        step(network, action)

    async def main() -> None:
        async with aio.Client.from_env(secured if tls else cluster.environment()) as client:
            await contend(client, key)
            thread, = threads()
        await asyncio.to_thread(until, lambda: not threads())
        assert thread not in stepping

    monkeypatch.setattr(Network, "step", record_step)
    run(main())


def test_the_thread_ends_with_its_loop(cluster: Cluster) -> None:
    client = aio.Client(cluster.endpoints)
    run(client.ping())
    until(lambda: not threads())
    run(client.close())


def test_the_thread_ends_with_a_client_that_never_connected() -> None:
    async def main(port: int) -> None:
        client = aio.Client(f"127.0.0.1:{port}")
        while not threads():
            with pytest.raises(holdfast.Unavailable):
                await client.acquire("key", wait=0.05)
        await client.close()
        await asyncio.to_thread(until, lambda: not threads())

    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        run(main(refusing.getsockname()[1]))


@pytest.mark.usefixtures("no_checks")
def test_a_lock_moves_between_loops_of_both_kinds(cluster: Cluster, key: str) -> None:
    async def renew(expected_threads: int) -> None:
        client._network()  # moves without a request, whose reply would also wake the previous thread
        until(lambda: len(threads()) == expected_threads)
        await lock.renew()

    client = aio.Client(cluster.endpoints)
    lock = run(client.acquire(key, lease=600))
    for _ in range(3):
        run(renew(expected_threads=1))
        run(renew(expected_threads=1))
        run(renew(expected_threads=0), asyncio.SelectorEventLoop)
    run(client.close(release=True), asyncio.SelectorEventLoop)


def test_a_holder_and_a_waiter_outlast_a_failover(tmp_path: Path, key: str) -> None:
    async def main() -> None:
        async with aio.Client(cluster.endpoints) as client:
            async with client.lock(key, lease=600) as lock:
                before = threads()
                waiter = asyncio.create_task(client.acquire(key, wait=60))
                await asyncio.to_thread(lambda: cluster.kill(cluster.leader()))
                await asyncio.to_thread(cluster.leader)
                await lock.renew()
                assert not waiter.done()

            successor = await waiter
            assert successor.token > lock.token
            assert threads() == before
            await successor.release()

    with start_cluster(tmp_path) as cluster:
        run(main())


def test_a_failed_connect_is_reported() -> None:
    async def main() -> None:
        await report(new_selector().add_writer, sock)

    with socket.socket() as refusing, socket.socket() as sock:
        refusing.bind(("127.0.0.1", 0))
        sock.setblocking(False)
        sock.connect_ex(refusing.getsockname())
        run(main())


def test_a_blocked_loop_renews_nothing_and_then_continues(cluster: Cluster, client: holdfast.Client, key: str) -> None:
    async def main() -> None:
        async with aio.Client(cluster.endpoints) as blocked:
            lock = await blocked.acquire(key, lease=2)
            with ThreadPoolExecutor() as pool:  # the threaded client warns of a call on an event loop
                pool.submit(until, lambda: not client.holders(key)).result()
            assert not lock.held
            await contend(blocked, key)

    run(main())


def test_a_blocked_loop_gets_one_report(pair: Pair) -> None:
    loop = Mock(is_closed=Mock(return_value=False))
    callback = Mock()
    SelectThread(loop, is_needed=lambda: True).add_reader(pair[0].fileno(), callback, None)
    until(lambda: loop.is_closed.call_count > 10)  # the thread has woken that often

    loop.is_closed.return_value = True
    loop.call_soon_threadsafe.assert_called_once()
    callback.assert_not_called()


@pytest.mark.parametrize("reused", [False, True])
def test_a_stale_report_does_not_reach_a_removed_callback(pair: Pair, reused: bool) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        posted = threading.Event()

        def post(*args: Any) -> None:
            loop.call_soon_threadsafe(*args)
            posted.set()

        selector = SelectThread(Mock(wraps=loop, call_soon_threadsafe=post), is_needed=lambda: True)
        selector.add_reader(old.fileno(), removed, None)
        assert posted.wait(60)
        selector.remove_reader(old.fileno())

        if reused:
            os.dup2(silent.fileno(), old.fileno())
            await report(selector.add_reader, old)  # the false report
        readable.send(b"x")
        await report(selector.add_reader, old if reused else silent)

    readable, silent = pair
    removed = Mock()
    with readable.dup() as old:
        run(main())
    removed.assert_not_called()


def test_reports_continue_after_a_callback_has_raised(pair: Pair) -> None:
    async def main() -> None:
        errors: asyncio.Queue[object] = asyncio.Queue()
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.put_nowait(context))
        new_selector().add_reader(pair[0].fileno(), Mock(side_effect=ZeroDivisionError), None)
        await errors.get()
        await errors.get()

    run(main())


@pytest.mark.parametrize("error", [OSError, ValueError])
def test_locks_work_while_select_fails(secured: dict[str, str], key: str, error: type[Exception],
                                       monkeypatch: pytest.MonkeyPatch) -> None:
    """Every socket is reported after each failure, so most reports are false."""
    async def main() -> None:
        async with aio.Client.from_env(secured) as client:
            await contend(client, key)

    failing = Mock(side_effect=error)
    sleep = Mock(wraps=_aio_select._sleep)
    monkeypatch.setattr(_aio_select, "_select", failing)
    monkeypatch.setattr(_aio_select, "_sleep", sleep)
    run(main())

    until(lambda: not threads())
    assert sleep.call_count == failing.call_count
    sleep.assert_called_with(0.01)


@pytest.mark.parametrize(("name", "error"), [("start_thread", RuntimeError), ("Wakeup", OSError)])
def test_a_failed_start_is_repeated_at_the_next_change(pair: Pair, name: str, error: type[Exception]) -> None:
    async def main() -> None:
        readable, silent = pair
        selector = new_selector()
        reported = asyncio.Event()
        with pytest.MonkeyPatch.context() as shortage:
            shortage.setattr(_aio_select, name, Mock(side_effect=error))
            selector.add_reader(readable.fileno(), asyncio.Event.set, reported)
        assert not threads()

        selector.add_reader(silent.fileno(), Mock(), None)
        await reported.wait()

    run(main())


UNCLOSED_CLIENT = """
import asyncio, holdfast.aio, threading
loop = Loop()
client = holdfast.aio.Client.from_env()
loop.run_until_complete(client.ping())
print(sum(thread.name == "holdfast-select" for thread in threading.enumerate()))
"""


@pytest.mark.parametrize("ending", ["", "loop.close()"])
def test_the_interpreter_exits_quietly(cluster: Cluster, ending: str) -> None:
    before = f"import asyncio, os\nos.dup2(1, 2)\n{inspect.getsource(WindowsLoop)}\nLoop = WindowsLoop"
    assert finish(cluster.python(UNCLOSED_CLIENT + ending, before=before)) == "1\n"


def test_a_selector_loop_starts_no_thread(cluster: Cluster) -> None:
    assert finish(cluster.python(UNCLOSED_CLIENT, before="from asyncio import SelectorEventLoop as Loop")) == "0\n"


@pytest.mark.nightly
def test_uvloop_starts_no_thread(cluster: Cluster) -> None:
    env = {**cluster.environment(), "PYTHON": sys.executable}
    python = subprocess.check_output([ROOT / ".ci/venv", PROJECT / "tests/uvloop.txt"], env=env, text=True).strip()
    program = "from uvloop import Loop" + UNCLOSED_CLIENT
    assert subprocess.check_output([python, "-c", program], env=env, text=True, timeout=300) == "0\n"
