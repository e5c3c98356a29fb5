"""The manual's recipes that need no framework."""

import asyncio
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import anyio
import pytest
from conftest import start_cluster, until
from harness import GUNICORN, MANUAL, Project, await_release, frozen_leader, paused_node

import holdfast
import holdfast.aio

SCHEDULER = """
import holdfast, work
from background import campaign_in_background

def lead(lock):
    with work.recorded():
        lock.expiring.wait()

client = holdfast.Client.from_env()
campaign_in_background(client, lead)
"""
# The first exit handler runs last. It gives the thread the time to print a traceback.
EXITING = f"""
import atexit, threading
atexit.register(lambda: [thread.join(60) for thread in campaigns])
{SCHEDULER}
campaigns = [thread for thread in threading.enumerate() if thread.name.endswith("(run)")]
assert campaigns
"""


def example(text):
    block, = (block for block in re.findall(r"```python\n(.*?)```", MANUAL, re.DOTALL) if text in block)
    return block


def test_a_job_is_skipped_only_if_its_own_key_is_taken(client, key, capsys):
    recipe = example('"backup"').replace('"backup"', "key")
    with client.lock(key + "/inner"), pytest.raises(holdfast.Timeout, match="inner"):
        names = dict(holdfast=holdfast, client=client, key=key + "/outer")
        exec(recipe.replace('print("backing up")', f'client.acquire("{key}/inner", wait=0)'), names)

    for code in recipe, recipe.replace("at_least=", "wait=0, at_least="):
        exec(code, dict(holdfast=holdfast, client=client, key=key))
    output = capsys.readouterr().out
    assert re.findall("backing up|skipped", output) == ["backing up", "skipped"]


def back_up(client, key):
    """Run the job that is skipped if its key is taken, and return what it prints."""
    output = []
    exec(example('"backup"').replace('"backup"', "key"),
         dict(holdfast=holdfast, client=client, key=key, print=output.append))
    return output[0]


@pytest.mark.nightly
def test_one_of_many_callers_runs_the_job(client, key):
    with ThreadPoolExecutor(60) as callers:
        outputs = list(callers.map(back_up, [client] * 60, [key] * 60))
    assert outputs.count("backing up") == 1


@pytest.mark.nightly
def test_a_job_that_sigterm_has_ended_is_not_run_again(cluster, client, key):
    recipe = example('"backup"').replace('"backup"', repr(key))
    with cluster.python(recipe.replace('print("backing up")', "print(flush=True); sys.stdin.read()")) as process:
        assert process.stdout.readline() == "\n"
        process.terminate()
        process.wait(60)
    assert client.holders(key)[0].remaining > 15  # more than a lease
    assert back_up(client, key) == "skipped: the lock was not granted"


@pytest.mark.nightly
def test_no_job_is_skipped_in_a_pause_of_grants_or_an_outage(tmp_path, key):
    with paused_node(tmp_path) as node, holdfast.Client(node.endpoints) as client, pytest.raises(holdfast.Busy):
        back_up(client, key)
    with closing(holdfast.Client(node.endpoints)) as client, pytest.raises(holdfast.Unavailable):
        back_up(client, key)


@pytest.mark.nightly
def test_no_job_is_skipped_while_the_leader_is_frozen(tmp_path, key):
    with start_cluster(tmp_path) as cluster, holdfast.Client(cluster.endpoints) as client, frozen_leader(cluster):
        assert back_up(client, key) == "backing up"


def test_a_leader_on_a_daemon_thread_exits_quietly(tmp_path, cluster, client):
    project = Project(tmp_path, cluster)
    assert project.run("-c", EXITING + "import os\nwhile not os.path.exists('journal'): client.ping()") == ""
    assert not client.holders("scheduler")
    project.assert_jobs(1)


def test_a_candidate_on_a_daemon_thread_exits_quietly(tmp_path, cluster, client):
    project = Project(tmp_path, cluster)
    with client.lock("scheduler"):
        assert project.run("-c", EXITING + "while not client.holders('scheduler').waiters: pass") == ""
    assert not client.holders("scheduler")
    project.assert_jobs(0)


@pytest.mark.nightly
def test_sigterm_ends_the_campaigns_of_gunicorns_workers(tmp_path, cluster, client):
    project = Project(tmp_path, cluster)
    project.write("web.py", SCHEDULER + "application = print\n")
    with project.serving(f"{GUNICORN} --workers 2 web") as server:
        until(lambda: client.holders("scheduler").waiters, 120)
        project.await_job()
        server.process.terminate()
        server.process.wait(60)
    assert not client.holders("scheduler") and "Traceback" not in project.read("log")
    project.assert_jobs(project.events().count("start"))


class CountingLoop(asyncio.SelectorEventLoop):
    iterations = 0

    def _run_once(self):
        self.iterations += 1
        super()._run_once()


def test_a_thread_keeps_its_key_in_a_cancelled_scope_without_a_busy_loop(cluster, client, key):
    recipe = {}
    exec(example("# threaded.py"), recipe)
    loop = CountingLoop()
    started = threading.Event()

    def job(stop):
        started.set()
        assert stop.wait(60)
        before = loop.iterations
        time.sleep(0.3)
        seen.update(iterations=loop.iterations - before, holders=len(client.holders(key)))

    async def request(locks):
        async with locks.lock(key):
            await recipe["run_in_thread"](job)

    async def main():
        async with holdfast.aio.Client(cluster.endpoints) as locks:
            async with anyio.create_task_group() as group:
                group.start_soon(request, locks)
                assert await asyncio.to_thread(started.wait, 60)
                group.cancel_scope.cancel()
            await asyncio.to_thread(await_release, client, key)

    seen = {}
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(main())
    assert seen["holders"] == 1 and seen["iterations"] < 100


def test_more_jobs_than_threads_stay_under_their_locks_when_callers_leave(cluster, client, key):
    recipe = {}
    exec(example("# threaded.py"), recipe)
    keys = [f"{key}/{number}" for number in range(6)]
    may_end = threading.Event()
    held = []

    async def request(locks, name, entered):
        def job(stop):
            may_end.wait(60)
            held.append(lock.held)

        async with locks.lock(name) as lock:
            entered.release()
            await recipe["run_in_thread"](job)

    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(2))
        entered = asyncio.Semaphore(0)
        async with asyncio.timeout(120), holdfast.aio.Client(cluster.endpoints) as locks:
            requests = [asyncio.create_task(request(locks, name, entered)) for name in keys]
            for _ in requests:
                await entered.acquire()
            for task in requests:
                task.cancel()
            await locks.ping()  # by now, each has seen its cancellation
            may_end.set()
            await asyncio.wait(requests)

    asyncio.run(main())
    assert held == [True] * len(keys) and not any(map(client.holders, keys))
