"""The README's recipes that need no framework."""

import asyncio
import re
import threading
import time

import anyio
import pytest
from conftest import until
from harness import GUNICORN, README, Project, await_release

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
    block, = (block for block in re.findall(r"```python\n(.*?)```", README.read_text(), re.DOTALL) if text in block)
    return block


def test_a_job_is_skipped_only_if_its_own_key_is_taken(client, key, capsys):
    recipe = example('"backup"').replace('"backup"', "key")
    with client.lock(key + "/inner"), pytest.raises(holdfast.Timeout, match="inner"):
        names = dict(holdfast=holdfast, client=client, key=key + "/outer")
        exec(recipe.replace('print("backing up")', f'client.acquire("{key}/inner", wait=0)'), names)

    for _ in range(2):
        exec(recipe, dict(holdfast=holdfast, client=client, key=key))
    output = capsys.readouterr().out
    assert re.findall("backing up|another machine", output) == ["backing up", "another machine"]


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
