"""Shutdown, campaigns, forgotten locks and shortages. The conformance suite has what all clients share."""

import asyncio
import re
import threading
from collections.abc import Iterator

import pytest
from conftest import PROJECT, Cluster, finish, until

import holdfast
from holdfast import Client, aio
from holdfast._core.engine import Engine
from holdfast._core.scheduler import Task


@pytest.mark.parametrize("handler", ["stop.cancel()", "client.close()"])
def test_sigterm_frees_the_key(cluster: Cluster, client: Client, handler: str) -> None:
    example, = re.findall(r"# scheduler.py\n(.*?)```", (PROJECT / "README.md").read_text(), re.DOTALL)
    process = cluster.python(example.replace("stop.cancel()", handler).replace("Cancelled", "Error"))
    assert process.stdout.readline() == "scheduling\n"
    process.terminate()
    finish(process)
    assert not client.holders("scheduler")


def test_a_block_frees_its_key_after_close(cluster: Cluster, client: Client, key: str) -> None:
    closing = Client(cluster.endpoints)
    network = closing._network()
    with pytest.raises(holdfast.LockLost, match="closed"), closing.lock(key, lease=600):
        closing.close()
        assert client.holders(key)
    assert not client.holders(key)
    until(lambda: network.loop.stopped)


@pytest.mark.parametrize("broken", ["/a", "/b"])
def test_a_block_awaits_its_remaining_release_after_close(cluster: Cluster, client: Client, key: str,
                                                          broken: str) -> None:
    keys = [key + "/a", key + "/b"]

    async def main() -> None:
        closed = aio.Client(cluster.endpoints)
        with pytest.raises(holdfast.LockLost):
            async with closed.lock_all(keys, lease=60) as lock:
                client.release(key + broken, lock.tokens[key + broken])
                with pytest.raises(holdfast.LockLost):
                    await lock.renew()
                await closed.close()
        assert not any(map(client.holders, keys))  # the loop has not run since, as if the process had exited

    asyncio.run(main())


ENDLESS_THREAD = """
entered = threading.Event()

@client.lock(sys.argv[1], lease=3)
def job():
    entered.set()
    threading.Event().wait()

threading.Thread(target=job, daemon=True).start()
entered.wait()
client.close()
sys.stdin.read()
"""
ENDLESS_TASK = """
import asyncio, holdfast.aio
client = holdfast.aio.Client.from_env()
entered = asyncio.Event()

@client.lock(sys.argv[1], lease=3)
async def job():
    entered.set()
    await asyncio.Event().wait()

async def main():
    task = asyncio.create_task(job())
    await entered.wait()
    await client.close()
    await asyncio.to_thread(sys.stdin.read)

asyncio.run(main())
"""


@pytest.mark.parametrize("program", [ENDLESS_THREAD, ENDLESS_TASK], ids=["thread", "task"])
def test_an_endless_job_warns_after_close_and_lets_the_process_exit(cluster: Cluster, key: str, program: str) -> None:
    process = cluster.python(program, key, before="import signal, sys; signal.alarm(60); sys.stderr = sys.stdout")
    assert any("still renewed" in line for line in process.stdout)
    finish(process)


@pytest.mark.parametrize("causes", ["loss", "cancel", "loss cancel", "cancel cancel", "shutdown"])
def test_the_manuals_thread_keeps_its_key(cluster: Cluster, client: Client, causes: str) -> None:
    example, = re.findall(r"# threaded.py\n(.*?)```", (PROJECT / "reference.md").read_text(), re.DOTALL)
    recipe: dict = {}
    exec(example, recipe)
    started, stopping, may_end = threading.Event(), threading.Event(), threading.Event()

    def job(stop: threading.Event) -> None:
        started.set()
        if stop.wait(60):
            stopping.set()
        may_end.wait(60)

    async def main() -> None:
        async with aio.Client(cluster.endpoints) as candidate, asyncio.TaskGroup() as closing:
            campaign = asyncio.create_task(recipe["serve"](candidate, job))
            try:
                assert await asyncio.to_thread(started.wait, 60)
                for cause in causes.split():
                    if cause == "loss":  # as in an outage, the lock is lost while the cluster keeps the grant
                        closing.create_task(candidate.close())
                    elif cause == "cancel":
                        campaign.cancel()
                    else:  # as at the end of asyncio.run
                        for task in asyncio.all_tasks() - {asyncio.current_task()}:
                            task.cancel()
                    assert await asyncio.to_thread(stopping.wait, 60)
                    await asyncio.wait([campaign], timeout=0.1)  # time for a premature release
                    assert client.holders("indexer") and not campaign.done()
            finally:
                may_end.set()
            with pytest.raises(holdfast.Closed if causes == "loss" else asyncio.CancelledError):
                await campaign

    asyncio.run(main())
    until(lambda: not client.holders("indexer"))


DESCRIPTORS = """
import asyncio, contextlib, gc, holdfast.aio
gc.disable()
key, kept = sys.argv[1], []

def descriptors():
    return len(os.listdir("/dev/fd"))

async def use_with_asyncio():
    async with holdfast.aio.Client.from_env() as closed, closed.lock(key):
        kept.append(closed)

before = descriptors()
with holdfast.Client.from_env() as closed, closed.lock(key) as lock:
    kept += [closed, lock]
asyncio.run(use_with_asyncio())

holdfast.Client.from_env().ping()  # discarded
with contextlib.suppress(holdfast.LockLost), holdfast.Client.from_env() as closed, closed.lock(key):
    closed.close()  # under a block
while descriptors() > before:
    time.sleep(0.01)
"""


def test_a_closed_client_keeps_no_descriptor(cluster: Cluster, key: str) -> None:
    finish(cluster.python(DESCRIPTORS, key, before="import signal; signal.alarm(60)"))


def test_the_loss_of_another_lock_ends_a_campaign(client: Client, key: str) -> None:
    other = client.acquire(key + "/other")
    other.release()
    with pytest.raises(holdfast.LockLost):
        client.campaign(key, lambda _: other.check())


def test_a_forgotten_lock_is_reported_and_kept(cluster: Cluster, key: str, caplog: pytest.LogCaptureFixture) -> None:
    with Client(cluster.endpoints, hooks=holdfast.Hooks(lost=lambda *_: None)) as client:
        kept = client.acquire(key + "/kept")
        client.acquire(key + "/by-token", renew=False)
        client.acquire(key)
        until(lambda: f"{key!r} was never released" in caplog.text)
        assert caplog.text.count("never released") == 1 and kept.held and client.holders(key)


def starve() -> Iterator[float]:
    yield 0
    raise MemoryError


def test_a_shortage_that_also_hits_the_recovery(client: Client, key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def abort_once(*_: object) -> None:
        monkeypatch.undo()
        raise MemoryError

    losses: list[holdfast.LockLost] = []
    lock, network = client.acquire(key, lease=600, on_lost=losses.append), client._network()
    monkeypatch.setattr(Engine, "abort", abort_once)
    network.post(lambda: network.engine.start(Task(starve())))
    until(lambda: losses)
    assert not lock.held
    client.ping()


def test_a_shortage_in_asyncio(cluster: Cluster, key: str) -> None:
    async def main() -> None:
        async with asyncio.timeout(60), aio.Client(cluster.endpoints) as client:
            lock, network = await client.acquire(key, lease=600), client._network()
            network.post(lambda: network.engine.start(Task(starve())))
            with pytest.raises(holdfast.Indeterminate, match="out of memory"):
                await client.acquire(key)
            assert not lock.held
            await client.ping()

    asyncio.run(main())
