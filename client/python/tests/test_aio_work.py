"""A block's key stays taken while an executor call or a subprocess runs for which the block has stopped waiting."""

import asyncio
import importlib
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import InterpreterPoolExecutor, ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import AsyncExitStack, suppress
from multiprocessing import get_context
from pathlib import Path
from typing import Any

import anyio
import anyio.to_process
import pytest
from conftest import PROJECT, ROOT, Cluster

import holdfast
from holdfast import aio

Test = Callable[[aio.Client], Awaitable[None]]
Run = Callable[[Test], None]


class Job:
    """Work in a thread, which lasts until the test ends it."""

    def __init__(self) -> None:
        self.started = threading.Event()
        self.may_end = threading.Event()

    def __call__(self, *_: object) -> None:
        self.started.set()
        self.may_end.wait(60)

    async def start(self) -> None:
        while not self.started.is_set():
            await asyncio.sleep(0.005)


@pytest.fixture
def job() -> Iterator[Job]:
    job = Job()
    yield job
    job.may_end.set()


@pytest.fixture(scope="module")
def uvloop_directory() -> Path:
    env = {**os.environ, "PYTHON": sys.executable}
    python = subprocess.check_output([ROOT / ".ci/venv", PROJECT / "tests/uvloop.txt"], env=env, text=True).strip()
    return next(Path(python).parents[1].glob("lib/*/site-packages"))


@pytest.fixture(params=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, uvloop_directory: Path, cluster: Cluster,
        job: Job) -> Run:
    monkeypatch.syspath_prepend(uvloop_directory)
    factory = importlib.import_module(request.param).new_event_loop

    async def main(test: Test) -> None:
        async with asyncio.timeout(30), aio.Client(cluster.endpoints) as client:
            try:
                await test(client)
            finally:
                job.may_end.set()

    def run(test: Test) -> None:
        with asyncio.Runner(loop_factory=factory) as runner:
            runner.run(main(test))

    return run


async def is_free(client: aio.Client, key: str) -> bool:
    with suppress(holdfast.Timeout):
        async with client.lock(key, wait=0):
            return True
    return False


async def cancel_task(job: Job) -> None:
    task = asyncio.create_task(asyncio.to_thread(job))
    await job.start()
    task.cancel()
    await task


async def cancel_child_and_leave(job: Job) -> None:
    task = asyncio.create_task(asyncio.to_thread(job))
    await job.start()
    task.cancel()  # the block ends before the loop runs again


async def catch_wait_for(job: Job) -> None:
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.to_thread(job), 0.2)


async def time_out_in_own_pool(job: Job) -> None:
    pool = ThreadPoolExecutor()
    async with asyncio.timeout(0.2):
        await asyncio.gather(asyncio.get_running_loop().run_in_executor(pool, job), asyncio.to_thread(int))


async def cancel_through_anyio(job: Job) -> None:
    with anyio.move_on_after(0.2):
        await asyncio.to_thread(job)


@pytest.mark.parametrize("abandon", [
    cancel_task, cancel_child_and_leave, catch_wait_for, time_out_in_own_pool, cancel_through_anyio,
])
def test_keys_stay_taken_until_the_thread_ends(run: Run, key: str, job: Job,
                                               abandon: Callable[[Job], Awaitable[None]]) -> None:
    async def test(client: aio.Client) -> None:
        with suppress(asyncio.CancelledError, TimeoutError):
            async with client.lock(key + "/outer"):
                await client.lock(key)(abandon)(job)

        assert job.started.is_set()
        assert not await is_free(client, key) and not await is_free(client, key + "/outer")
        job.may_end.set()
        await client.acquire_all([key, key + "/outer"], wait=5)  # well within the lease

    run(test)


def test_key_is_renewed_for_the_thread_of_a_cancelled_campaign(run: Run, key: str, job: Job) -> None:
    async def test(client: aio.Client) -> None:
        campaign = asyncio.create_task(client.campaign(key, lambda _: asyncio.to_thread(job), lease=2))
        await job.start()
        campaign.cancel()
        with pytest.raises(asyncio.CancelledError):
            await campaign
        with pytest.raises(holdfast.Timeout):
            await client.acquire(key, wait=3)

    run(test)


async def only_start(job: Job) -> None:
    asyncio.get_running_loop().run_in_executor(None, job)
    await job.start()


async def cancel_before_the_start(job: Job) -> None:
    pool = ThreadPoolExecutor(1)
    pool.submit(job)
    with suppress(TimeoutError):
        await asyncio.wait_for(asyncio.get_running_loop().run_in_executor(pool, pytest.fail), 0.05)


async def cancel_a_lookup(job: Job) -> None:
    def getaddrinfo(*_: object) -> None:
        job()

    with pytest.MonkeyPatch.context() as patch, suppress(TimeoutError):
        patch.setattr(socket, "getaddrinfo", getaddrinfo)
        await asyncio.wait_for(asyncio.get_running_loop().getaddrinfo("localhost", 1), 0.05)


async def await_results(_: Job) -> None:
    assert await asyncio.to_thread(int, "7") == 7
    with pytest.raises(ValueError):
        await asyncio.to_thread(int, "x")


@pytest.mark.parametrize("work", [only_start, cancel_before_the_start, cancel_a_lookup, await_results])
def test_other_threads_keep_no_key(run: Run, key: str, job: Job, work: Callable[[Job], Awaitable[None]]) -> None:
    async def test(client: aio.Client) -> None:
        async with client.lock(key):
            await work(job)
        assert await is_free(client, key)

    run(test)


def test_a_thread_of_another_task_keeps_no_key(run: Run, key: str, job: Job) -> None:
    async def test(client: aio.Client) -> None:
        other = asyncio.create_task(client.lock(key + "/other")(catch_wait_for)(job))
        async with client.lock(key):
            await other
        assert await is_free(client, key) and not await is_free(client, key + "/other")

    run(test)


def test_a_loss_is_reported_although_the_thread_runs(run: Run, key: str, job: Job) -> None:
    async def test(client: aio.Client) -> None:
        with pytest.raises(holdfast.LockLost):
            async with client.lock(key, at_most=0.1):
                await catch_wait_for(job)
        assert not await is_free(client, key)
        job.may_end.set()
        await client.acquire(key, wait=5)

    run(test)


class Failed(Exception):
    """What a block raises."""


async def cancel_when_started(job: Job, block: Awaitable[object]) -> None:
    task = asyncio.ensure_future(block)
    await job.start()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


def passes_check(lock: aio.Lock) -> bool:
    with suppress(holdfast.LockLost):
        lock.check()
        return True
    return False


@pytest.mark.parametrize("campaign", [False, True])
@pytest.mark.parametrize("goes_on", [
    lambda lock: lock.held, passes_check, lambda lock: not lock.expiring.is_set(), lambda lock: not lock.lost.is_set(),
], ids=["held", "check", "expiring", "lost"])
def test_a_thread_that_checks_its_lock_stops_and_keeps_the_key_for_its_last_step(
        run: Run, key: str, job: Job, goes_on: Callable[[aio.Lock], bool], campaign: bool) -> None:
    locks: list[aio.Lock] = []
    answers: list[bool] = []
    losses: list[holdfast.LockLost] = []

    def steps(lock: aio.Lock) -> None:
        locks.append(lock)
        answers.append(goes_on(lock))
        job()

    async def block(client: aio.Client) -> None:
        if campaign:
            await client.campaign(key, lambda lock: asyncio.to_thread(steps, lock), on_lost=losses.append)
        else:
            async with client.lock(key, on_lost=losses.append) as lock:
                await asyncio.to_thread(steps, lock)

    async def test(client: aio.Client) -> None:
        await cancel_when_started(job, block(client))
        answers.append(await asyncio.to_thread(goes_on, locks[0]))
        assert answers == [True, False] and not await is_free(client, key)
        job.may_end.set()
        await client.acquire(key, wait=5)
        assert not losses

    run(test)


def test_a_block_that_leaves_no_work_sets_no_signal(run: Run, key: str) -> None:
    async def test(client: aio.Client) -> None:
        with suppress(Failed):
            async with client.lock(key) as lock:
                await await_results(Job())
                raise Failed
        assert not lock.held and not lock.lost.is_set() and not lock.expiring.is_set()
        assert await is_free(client, key)

    run(test)


def test_a_lock_entered_inside_wait_for_tracks_its_threads(run: Run, key: str, job: Job) -> None:
    async def block(client: aio.Client) -> None:
        async with AsyncExitStack() as stack:
            await asyncio.wait_for(stack.enter_async_context(client.lock(key)), 30)
            await asyncio.to_thread(job)

    async def test(client: aio.Client) -> None:
        await cancel_when_started(job, block(client))
        assert not await is_free(client, key)

    run(test)


class Program:
    """A command that runs from its start until the test ends it, whichever process or interpreter starts it."""

    def __init__(self, directory: Path) -> None:
        self._started = directory / "started"
        self._may_end = directory / "may-end"
        self.script = f"touch {self._started}; until [ -e {self._may_end} ]; do sleep 0.01; done"
        self.words = ["sh", "-c", self.script]

    async def start(self) -> None:
        while not self._started.exists():
            await asyncio.sleep(0.005)

    def end(self) -> None:
        self._may_end.touch()


@pytest.fixture
def program(tmp_path: Path) -> Iterator[Program]:
    program = Program(tmp_path)
    yield program
    program.end()


async def in_thread(program: Program) -> None:
    await asyncio.to_thread(os.system, program.script)


async def in_thread_pool(program: Program) -> None:
    await asyncio.get_running_loop().run_in_executor(ThreadPoolExecutor(), os.system, program.script)


async def in_process_pool(program: Program) -> None:
    pool = ProcessPoolExecutor(1, get_context("spawn"))
    await asyncio.get_running_loop().run_in_executor(pool, os.system, program.script)


async def in_interpreter_pool(program: Program) -> None:
    await asyncio.get_running_loop().run_in_executor(InterpreterPoolExecutor(1), os.system, program.script)


async def in_subprocess(program: Program) -> None:
    child = await asyncio.create_subprocess_exec(*program.words)
    await child.wait()


async def in_shell(program: Program) -> None:
    child = await asyncio.create_subprocess_shell(program.script)
    await child.wait()


async def in_new_session(program: Program) -> None:
    child = await asyncio.create_subprocess_exec(*program.words, start_new_session=True)
    await child.wait()


async def in_plain_thread(program: Program) -> None:
    threading.Thread(target=os.system, args=[program.script]).start()


async def fail_a_sibling(work: asyncio.Task[None], program: Program) -> None:
    async def fail() -> None:
        await program.start()
        raise Failed

    await asyncio.gather(work, fail())


async def fail_after_a_wait(work: asyncio.Task[None], program: Program) -> None:
    await program.start()
    await asyncio.wait([work], timeout=0)
    raise Failed


async def time_out(work: asyncio.Task[None], program: Program) -> None:
    await program.start()
    async with asyncio.timeout(0):
        await work


async def succeed(_: asyncio.Task[None], program: Program) -> None:
    await program.start()


type Start = Callable[[Program], Coroutine[None, None, None]]
type Ending = Callable[[asyncio.Task[None], Program], Awaitable[None]]
NAMES = {
    in_thread: "the executor call system", in_thread_pool: "the executor call system",
    in_process_pool: "the executor call system", in_interpreter_pool: "the executor call system",
    in_subprocess: "the subprocess 'sh' (pid ", in_shell: "the subprocess of a shell (pid ",
}


async def keeps_key(client: aio.Client, key: str, program: Program, start: Start, ending: Ending) -> bool:
    """Report whether the key is taken after the block. It has to be free once the program has ended."""
    try:
        with suppress(Failed, TimeoutError):
            async with client.lock(key):
                work = asyncio.create_task(start(program))
                await ending(work, program)
        is_kept = not await is_free(client, key)
    finally:
        program.end()
    await asyncio.wait([work])
    await client.acquire(key, wait=10)  # less than the lease
    return is_kept


@pytest.mark.parametrize("ending", [fail_a_sibling, fail_after_a_wait, time_out])
@pytest.mark.parametrize("start", NAMES)
def test_a_block_that_fails_keeps_its_key_for_its_work(run: Run, key: str, program: Program, start: Start,
                                                       ending: Ending, caplog: pytest.LogCaptureFixture) -> None:
    async def test(client: aio.Client) -> None:
        assert await keeps_key(client, key, program, start, ending)

    run(test)
    assert NAMES[start] in caplog.text and program.script not in caplog.text


@pytest.mark.parametrize(("start", "ending"), [
    *((start, succeed) for start in NAMES), (in_new_session, time_out), (in_plain_thread, fail_after_a_wait),
])
def test_other_work_keeps_no_key(run: Run, key: str, program: Program, start: Start, ending: Ending) -> None:
    async def test(client: aio.Client) -> None:
        assert not await keeps_key(client, key, program, start, ending)

    run(test)


def test_a_subprocess_that_is_still_starting_keeps_the_key(run: Run, key: str, program: Program) -> None:
    async def fail_at_once(*_: object) -> None:
        await asyncio.sleep(0)
        raise Failed

    async def test(client: aio.Client) -> None:
        assert await keeps_key(client, key, program, in_subprocess, fail_at_once)

    run(test)


def test_subprocesses_that_have_ended_or_never_started_keep_no_key(run: Run, key: str) -> None:
    async def test(client: aio.Client) -> None:
        with pytest.raises(FileNotFoundError):
            async with client.lock(key):
                child = await asyncio.create_subprocess_exec("true")
                await child.wait()
                await asyncio.create_subprocess_exec("/absent")
        assert await is_free(client, key)

    run(test)


@pytest.mark.parametrize("ends", [True, False])
@pytest.mark.parametrize("start", [in_thread, in_subprocess])
def test_closing_waits_a_moment_for_the_work_of_its_own_task(run: Run, cluster: Cluster, key: str, program: Program,
                                                             start: Start, ends: bool) -> None:
    async def test(rival: aio.Client) -> None:
        with suppress(Failed):
            async with aio.Client(cluster.endpoints) as client, client.lock(key):
                work = asyncio.create_task(start(program))
                await program.start()
                if ends:  # as a child does just after a kill or Ctrl-C
                    asyncio.get_running_loop().call_later(0.1, program.end)
                raise Failed

        is_freed = await is_free(rival, key)
        program.end()
        await work
        await rival.acquire(key, wait=10)
        assert is_freed == ends

    run(test)


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_subprocess_that_outlives_its_loop_frees_the_key_at_its_end(cluster: Cluster, key: str,
                                                                      program: Program) -> None:
    client = aio.Client(cluster.endpoints)

    async def first() -> None:
        with suppress(TimeoutError):
            async with client.lock(key):
                await time_out(asyncio.create_task(in_subprocess(program)), program)

    async def second() -> None:
        async with client:
            with pytest.raises(holdfast.Timeout):
                await client.acquire(key, wait=0.2)
            program.end()
            await client.acquire(key, wait=10)

    asyncio.run(first())
    asyncio.run(second())


def test_a_lock_entered_through_gather_tracks_no_work(run: Run, key: str, job: Job) -> None:
    async def block(client: aio.Client) -> None:
        async with AsyncExitStack() as stack:
            await asyncio.gather(stack.enter_async_context(client.lock(key)))
            await asyncio.to_thread(job)

    async def test(client: aio.Client) -> None:
        await cancel_when_started(job, block(client))
        assert await is_free(client, key)

    run(test)


def test_an_idle_worker_of_anyio_keeps_no_key(run: Run, key: str) -> None:
    async def test(client: aio.Client) -> None:
        with suppress(Failed):
            async with client.lock(key):
                worker = await anyio.to_process.run_sync(os.getpid)
                raise Failed
        assert await is_free(client, key)
        assert await anyio.to_process.run_sync(os.getpid) == worker

    run(test)


type Child = asyncio.subprocess.Process


async def feed(child: Child) -> None:
    assert child.stdin
    child.stdin.write(bytes(1 << 20))
    await child.stdin.drain()


async def read(child: Child) -> None:
    assert child.stdout
    await child.stdout.read()


@pytest.mark.parametrize("use", [asyncio.subprocess.Process.wait, read, feed])
def test_a_child_with_the_pipes_of_a_worker_keeps_the_key(run: Run, key: str, program: Program,
                                                          use: Callable[[Child], Awaitable[object]]) -> None:
    async def test(client: aio.Client) -> None:
        with pytest.raises(TimeoutError):
            async with client.lock(key):
                # The start is outside the timeout, because asyncio kills a child whose start is cancelled.
                child = await asyncio.create_subprocess_exec(*program.words, stdin=subprocess.PIPE,
                                                             stdout=subprocess.PIPE)
                await asyncio.wait_for(use(child), 0.01)
        assert not await is_free(client, key)

        program.end()
        await child.wait()
        await client.acquire(key, wait=10)

    run(test)


async def start_writer(script: str) -> Child:
    return await asyncio.create_subprocess_shell(script, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


async def time_out_in_communicate(starting: asyncio.Task[Child]) -> None:
    child = await starting
    await asyncio.wait_for(child.communicate(), 0.01)


async def fail_during_the_start(_: asyncio.Task[Child]) -> None:
    await asyncio.sleep(0)
    raise Failed


@pytest.mark.parametrize("ending", [time_out_in_communicate, fail_during_the_start])
def test_unread_output_neither_keeps_the_key_nor_is_lost(
        run: Run, key: str, program: Program, ending: Callable[[asyncio.Task[Child]], Awaitable[None]]) -> None:
    lines = 3_000_000  # about 22 MiB
    expected = subprocess.check_output(["seq", str(lines)])

    async def test(client: aio.Client) -> None:
        with suppress(Failed, TimeoutError):
            async with client.lock(key):
                starting = asyncio.create_task(start_writer(f"{program.script}; seq {lines}; seq {lines} >&2"))
                await ending(starting)
        assert not await is_free(client, key)

        program.end()
        await client.acquire(key, wait=10)
        child = await starting
        is_complete = await child.communicate() == (expected, expected)  # a failed assertion would print both
        assert is_complete

    run(test)


def test_an_endless_writer_keeps_the_key_but_does_not_fill_the_memory(run: Run, key: str) -> None:
    async def test(client: aio.Client) -> None:
        with suppress(Failed):
            async with client.lock(key):
                child = await start_writer("exec yes")
                stream: Any = child.stdout
                while not stream._paused:  # the pipe is full already when the block fails
                    await asyncio.sleep(0.005)
                raise Failed

        try:
            while len(stream._buffer) <= 32 << 20:
                await asyncio.sleep(0.005)
            assert stream._paused and not await is_free(client, key)
        finally:
            child.kill()
            output, _ = await child.communicate()
        assert len(output) < 34 << 20

    run(test)
