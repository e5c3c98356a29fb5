"""The manual's three campaigns, each in several processes."""

from contextlib import ExitStack, nullcontext

import pytest
from conftest import start_cluster, until
from harness import Project, frozen_leader, pause, paused_node

import holdfast

pytestmark = pytest.mark.nightly

BACKGROUND = """
import signal, sys, time
import holdfast, work
from background import campaign_in_background

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
campaign_in_background(holdfast.Client.from_env(), work.recorded()(lambda lock: lock.expiring.wait()))
while True:
    time.sleep(0.1)
"""
THREADED = """
import asyncio, contextlib, signal
import holdfast.aio, work
from threaded import serve

async def main():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    async with holdfast.aio.Client.from_env() as client:
        await serve(client, work.recorded()(lambda stop: stop.wait()))

with contextlib.suppress(asyncio.CancelledError):
    asyncio.run(main())
"""
each_campaign = pytest.mark.parametrize("command, key", [
    ("{python} scheduler.py", "scheduler"),
    ("{python} run_background.py", "scheduler"),
    ("{python} run_threaded.py", "indexer"),
], ids=["scheduler", "background", "threaded"])


def application(directory, cluster):
    project = Project(directory, cluster)
    project.insert("scheduler.py", "schedule = work.recorded()(schedule)", before="stop = holdfast.CancelToken()")
    project.write("run_background.py", BACKGROUND)
    project.write("run_threaded.py", THREADED)
    return project


def stop(process):
    process.terminate()
    assert process.wait(60) == 0


@each_campaign
@pytest.mark.parametrize("fault", [nullcontext, frozen_leader], ids=["healthy", "frozen-leader"])
def test_a_candidate_takes_over_only_at_sigterm(tmp_path, command, key, fault):
    with start_cluster(tmp_path) as cluster, holdfast.Client(cluster.endpoints) as client, ExitStack() as stack:
        project = application(tmp_path, cluster)
        first = stack.enter_context(project.started(command))
        project.await_job()
        second, third = (stack.enter_context(project.started(command)) for _ in range(2))
        until(lambda: client.holders(key).waiters == 2, 120)

        with fault(cluster):
            until(lambda: count_waiters(client, key) == 2, 120)  # at the next leader
            stop(third)
            assert project.events() == ["start"]
            stop(first)
            until(lambda: project.events().count("start") == 2)
            stop(second)
            assert not client.holders(key)
    assert "Traceback" not in project.read("log")
    project.assert_jobs(2)


def count_waiters(client, key):
    try:
        return client.holders(key).waiters
    except holdfast.Unavailable:  # an election can take longer than a query waits
        return 0


@each_campaign
def test_a_campaign_outlasts_a_pause_of_grants(tmp_path, command, key):
    with paused_node(tmp_path) as node, holdfast.Client(node.endpoints) as client:
        project = application(tmp_path, node)
        with project.started(command) as process:
            until(lambda: "Busy(" in project.read("log") or process.poll() is not None, 120)
            assert process.poll() is None and not project.events()

            pause(node, "end")
            project.await_job()
            stop(process)
            assert not client.holders(key)
    project.assert_jobs(1)
