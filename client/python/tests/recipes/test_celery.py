"""The manual's task in a Celery worker, with Redis as the broker."""

import re
from contextlib import ExitStack, contextmanager

import pytest
from conftest import start_cluster, until
from harness import Project, await_release, broker, frozen_leader, paused_node

import holdfast

WORKER = "{python} -m celery --app tasks worker --concurrency 2 --loglevel info --without-mingle"
TASKS = 6
# An idle client would ping the frozen leader first. One that has just had a reply sends its acquire there.
CONNECT_FIRST = """
import celery.signals, os, work

@celery.signals.task_prerun.connect
def connect(**_):
    if os.path.exists("blocked"):
        locks.ping()
        work.record("connected")
        work.block()
"""
# Celery logs its shutdown before it calls the application's handlers, of which this is the last.
RECORD_SHUTDOWN = """
import celery.signals, work

@celery.signals.worker_shutting_down.connect
def record(**_):
    work.record("shutdown")
"""


@contextmanager
def application(directory, cluster):
    project = Project(directory, cluster)
    project.insert("tasks.py", "work.run()", before='return f"synced')
    with broker(project):
        yield project


def submit(project, account, count, **options):
    send = f"tasks.sync_account.apply_async([{account!r}], **{options})"
    project.run("-c", f"import tasks\nfor _ in range({count}): {send}")


def await_outcomes(project, text, count):
    """Wait until the log has the text that often, and assert that no task has failed for good."""
    until(lambda: project.read("log").count(text) >= count or "raised unexpected" in project.read("log"), 300)
    assert project.read("log").count("raised unexpected") == 0


def test_a_task_whose_key_is_taken_is_retried(tmp_path, cluster, client, key):
    with application(tmp_path, cluster) as project:
        # The worker connects before it forks its pool.
        project.write("tasks.py", project.read("tasks.py") + "locks.ping()\n")
        with project.started(WORKER):
            with client.lock(f"account/{key}"):
                submit(project, key, 1)
                await_outcomes(project, "Retry in", 1)
            await_outcomes(project, "succeeded", 1)
    project.assert_jobs(1)


@pytest.mark.nightly
def test_waiting_tasks_leave_the_pool_to_others_and_outlast_the_default_retries(tmp_path, cluster, client, key):
    with application(tmp_path, cluster) as project, project.started(WORKER):
        with client.lock(f"account/{key}"):
            submit(project, key, TASKS)
            submit(project, f"{key}-other", 1)
            await_outcomes(project, "succeeded", 1)
            await_outcomes(project, "Retry in", 3 * TASKS + 1)
        await_outcomes(project, "succeeded", TASKS + 1)
        await_release(client, f"account/{key}")
    project.assert_jobs(TASKS + 1)


@pytest.mark.nightly
def test_sigterm_drops_no_task(tmp_path, cluster, client, key):
    with application(tmp_path, cluster) as project:
        project.write("tasks.py", project.read("tasks.py") + RECORD_SHUTDOWN)
        with project.started(WORKER) as worker:
            with project.blocked():
                submit(project, key, TASKS)
                await_outcomes(project, "Retry in", TASKS - 1)
                worker.terminate()
                until(lambda: "shutdown" in project.events(), 120)
                assert client.holders(f"account/{key}")
            worker.wait(120)
        assert not client.holders(f"account/{key}")
        with project.started(WORKER):
            await_outcomes(project, "succeeded", TASKS)
    project.assert_jobs(TASKS)


@pytest.mark.nightly
def test_a_frozen_leader_drops_no_task(tmp_path, key):
    with start_cluster(tmp_path) as cluster, application(tmp_path, cluster) as project:
        project.write("tasks.py", project.read("tasks.py") + CONNECT_FIRST)
        with project.started(WORKER), ExitStack() as fault:
            with project.blocked():
                submit(project, key, TASKS)
                until(lambda: project.events().count("connected") == 2, 120)
                fault.enter_context(frozen_leader(cluster))
            await_outcomes(project, "succeeded", TASKS)
            with holdfast.Client(cluster.endpoints) as client:
                await_release(client, f"account/{key}")
    project.assert_jobs(TASKS)


@pytest.mark.nightly
def test_a_pause_of_grants_drops_no_task(tmp_path, cluster, key):
    with application(tmp_path, cluster) as project:
        submit(project, key, TASKS)  # first, so that the pause only has to outlast the start of the worker
        with paused_node(tmp_path, seconds=30) as node:
            project.env.update(node.environment())
            with project.started(WORKER), holdfast.Client(node.endpoints) as client:
                await_outcomes(project, "succeeded", TASKS)
                await_release(client, f"account/{key}")
    assert len(set(re.findall(r"\[(\S+)\] retry: .* Busy\(", project.read("log")))) == TASKS
    project.assert_jobs(TASKS)


@pytest.mark.nightly
def test_a_task_is_still_retried_within_ten_minutes_after_weeks_of_a_pause(tmp_path, key):
    with paused_node(tmp_path) as node, application(tmp_path, node) as project, project.started(WORKER):
        submit(project, key, TASKS, retries=10_000)  # a day takes about 300
        await_outcomes(project, "Busy(", TASKS)
    delays = re.findall(r"Retry in (\d+)s: Busy", project.read("log"))
    assert len(delays) >= TASKS and max(map(int, delays)) <= 600


@pytest.mark.nightly
@pytest.mark.parametrize("signal", ["TERM", "USR1"])  # the latter is that of a soft time limit
def test_a_task_that_its_caller_terminates_frees_its_key(tmp_path, cluster, client, key, signal):
    with application(tmp_path, cluster) as project:
        project.replace("tasks.py", "wait=0", "wait=0, lease=3600")  # so that only a release frees the key
        with project.started(WORKER), project.blocked():
            submit(project, key, 1, task_id="job")
            project.await_job()
            project.run("-c", f"import tasks; tasks.app.control.revoke('job', terminate=True, signal={signal!r})")
            await_release(client, f"account/{key}")
    project.assert_jobs(1)


@pytest.mark.nightly
def test_eager_mode(tmp_path, cluster, client, key):
    project = Project(tmp_path, cluster)
    project.insert("tasks.py", "work.run()", before='return f"synced')
    program = f"""
import tasks
tasks.app.conf.task_always_eager = True
try:
    print(tasks.sync_account.delay({key!r}).get())
except RecursionError:
    print("endless retries")
"""
    assert project.run("-c", program).startswith("synced")
    with client.lock(f"account/{key}", wait=0):
        assert project.run("-c", program).endswith("endless retries\n")
    project.assert_jobs(1)


@pytest.mark.nightly
def test_a_task_that_lost_its_lock_is_not_repeated(tmp_path, cluster, client, key):
    with application(tmp_path, cluster) as project, project.started(WORKER):
        with project.blocked():
            submit(project, key, 1)
            project.await_job()
            client.release(f"account/{key}", client.holders(f"account/{key}")[0].token)
        project.await_log("LockLost(")
        assert "raised unexpected: LockLost(" in project.read("log")
    project.assert_jobs(1)
