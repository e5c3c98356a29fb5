"""Each tick of the manual's scheduled jobs completes once through a deploy of two machines.

The recipes cancel nothing at SIGTERM, not even a call that only waits: if the holder then died, no machine would be
left to take over.
"""

import signal

import pytest
from conftest import until
from harness import Project
from machines import APScheduler, AsyncIOScheduler, Celery

pytestmark = pytest.mark.nightly


@pytest.fixture(params=[APScheduler, AsyncIOScheduler, Celery])
def machines(request, tmp_path, cluster, client, key):
    with request.param(tmp_path, cluster, client, key) as machines:
        machines.start("a", "b")
        yield machines


def assert_this_tick_and_the_next_complete_once(machines, cluster):
    assert machines.completions() == 1
    assert cluster.job(machines.key)["last_run"]["result"] == "succeeded"

    machines.end_period()
    skips = machines.project.read("log").count("skipped the job")
    machines.tick()
    machines.await_log("skipped the job", skips + 1)
    assert machines.completions() == 2


@pytest.mark.parametrize("first", ["holder", "waiter"])
def test_a_rolling_restart_during_a_run(machines, cluster, first):
    with machines.project.blocked():
        holder, waiter = machines.start_run()
        order = [holder, waiter] if first == "holder" else [waiter, holder]
        # The deploy starts each replacement beside the machine that is stopping.
        for old, new in zip(order, ["c", "d"]):
            machines.start(new)
            machines.terminate(old)
    for old in order:
        machines.await_exit(old)
    assert machines.runs() == [holder]
    assert_this_tick_and_the_next_complete_once(machines, cluster)


def test_a_restart_of_all_during_a_run(machines, cluster):
    with machines.project.blocked():
        holder, waiter = machines.start_run()
        for name in holder, waiter:
            machines.terminate(name)
    for name in holder, waiter:
        machines.await_exit(name)
    machines.start("a", "b")
    assert machines.runs() == [holder]
    assert_this_tick_and_the_next_complete_once(machines, cluster)


@pytest.mark.parametrize("machines", [APScheduler], indirect=True)
@pytest.mark.parametrize("second", [signal.SIGTERM, signal.SIGINT])
def test_a_second_signal_changes_nothing(machines, second):
    """A wrapper may pass on a signal that its whole process group has got.

    An exception of the handler would end the main thread, after which the job could submit no work to a pool.
    """
    with machines.project.blocked():
        holder, _ = machines.start_run()
        process = machines.processes[holder]
        machines.terminate(holder)
        process.send_signal(second)
        until(lambda: machines.project.events().count("signaled") == 2, 120)
    assert process.wait(120) == 0
    assert machines.runs() == [holder] and machines.completions() == 1


@pytest.mark.parametrize("step", [
    pytest.param("scheduler.get_jobs()[0].modify(name='renamed')", id="its scheduler"),
    pytest.param("import concurrent.futures as f; f.ThreadPoolExecutor().submit(int).result()", id="a thread pool"),
])
def test_a_job_that_finishes_after_the_signal_can_use(tmp_path, cluster, client, key, step):
    with APScheduler(tmp_path, cluster, client, key) as machines:
        machines.replace("job.run()", f"job.run(); {step}")
        machines.start("a")
        with machines.project.blocked():
            machines.tick()
            until(machines.runs, 120)
            machines.terminate("a")
        assert machines.processes["a"].wait(60) == 0
        assert cluster.job(key)["last_run"]["result"] == "succeeded"


def test_a_signal_just_before_the_scheduler_starts_ends_the_program(tmp_path, cluster):
    project = Project(tmp_path, cluster)
    project.replace("clock.py", "scheduler.start()", "signal.raise_signal(signal.SIGTERM); scheduler.start()")
    with project.started("{python} clock.py") as process:
        assert process.wait(60) == 0


def test_a_deploy_after_a_success(machines, cluster):
    machines.tick()
    machines.await_log("skipped the job", 1)
    for name in "a", "b":
        machines.terminate(name)
        machines.await_exit(name)
        machines.start(name)
    assert_this_tick_and_the_next_complete_once(machines, cluster)


def test_a_holder_that_dies_while_it_finishes(machines, cluster):
    with machines.project.blocked():
        holder, waiter = machines.start_run()
        machines.terminate(waiter)
        machines.terminate(holder)
        machines.kill(holder)
        machines.await_exit(holder)
    machines.await_exit(waiter)  # after the lease of a minute, and its own run
    machines.start("c", "d")
    assert machines.runs() == [holder, waiter]
    assert_this_tick_and_the_next_complete_once(machines, cluster)
