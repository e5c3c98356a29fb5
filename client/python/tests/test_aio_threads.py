"""A block's key stays taken while a thread runs for which the block has stopped waiting."""

import asyncio
import importlib
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import suppress
from multiprocessing import get_context
from pathlib import Path

import anyio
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


async def cancel_a_process(_: Job) -> None:
    pool = ProcessPoolExecutor(1, get_context("spawn"))
    loop = asyncio.get_running_loop()
    assert await loop.run_in_executor(pool, abs, -1) == 1
    with suppress(TimeoutError):
        await asyncio.wait_for(loop.run_in_executor(pool, time.sleep, 1), 0.05)
    pool.shutdown(wait=False)


async def await_results(_: Job) -> None:
    assert await asyncio.to_thread(int, "7") == 7
    with pytest.raises(ValueError):
        await asyncio.to_thread(int, "x")


@pytest.mark.parametrize("work", [only_start, cancel_before_the_start, cancel_a_lookup, cancel_a_process,
                                  await_results])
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
