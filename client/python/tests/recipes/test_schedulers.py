"""The manual's scheduled job on three workers, under APScheduler and Celery beat.

The schedules fire every second, and the period stays as it is. Breaking the job's marker stands for the end of that
period, so no check depends on how fast the machine is.
"""

import re
import subprocess
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime

import pytest
from conftest import BINARY, until
from harness import FRAMEWORKS, README, Project, broker

WORKERS = 3
# The first run waits for the test, and then fails.
JOB = """
import os, work

def run():
    is_first = not os.path.exists("journal")
    with work.recorded():
        work.block()
        if is_first:
            raise OSError("the first run fails")
"""
LOG_SKIPS = "import logging\nlogging.basicConfig(level=logging.INFO)\n"


def prepare(directory, cluster, name, key):
    project = Project(directory, cluster)
    project.write("job.py", JOB)
    project.replace(name, '"billing/report"', repr(key))
    project.replace(name, 'print("writing the report")', "import job; job.run()")
    return project


@contextmanager
def workers(project, client, key, commands):
    """Run the workers. The first run ends only when all the others wait for it."""
    with ExitStack() as running:
        with project.blocked():
            for command in commands:
                running.enter_context(project.started(command))
            until(lambda: client.holders(key).waiters == WORKERS - 1, 120)
        yield


def assert_each_period_completes_once(project, cluster, key):
    def await_skips():
        skips = project.read("log").count("skipped the job")
        until(lambda: project.read("log").count("skipped the job") >= skips + WORKERS, 120)

    project.await_log("OSError: the first run fails")
    await_skips()
    project.assert_jobs(2)

    subprocess.run([BINARY, "break", "--now", f"{key}.holdfast-once"], env=project.env, check=True, timeout=60)
    until(lambda: project.events().count("end") == 3, 120)
    await_skips()
    project.assert_jobs(3)

    job = cluster.job(key)
    assert job["scheduled"] and job["last_run"]["result"] == "succeeded"


def use_persistent_store(project):
    store = """
    import os
    scheduler.add_jobstore("sqlalchemy", url=f"sqlite:///jobs-{os.getpid()}.sqlite")
    scheduler.add_job("""
    project.replace("clock.py", "\n    scheduler.add_job(", store)


@pytest.mark.parametrize("change", [
    pytest.param(None, id="as printed"),
    pytest.param(use_persistent_store, marks=pytest.mark.nightly),
])
def test_apscheduler(tmp_path, cluster, client, key, change):
    project = prepare(tmp_path, cluster, "clock.py", key)
    project.replace("clock.py", "minute=0", 'second="*"')
    project.write("clock.py", LOG_SKIPS + project.read("clock.py"))
    if change:
        change(project)
    with workers(project, client, key, ["{python} clock.py"] * WORKERS):
        assert_each_period_completes_once(project, cluster, key)


def test_the_job_prints_what_the_readme_shows_on_one_machine(tmp_path, cluster, key):
    project = Project(tmp_path, cluster)
    project.replace("clock.py", '"billing/report"', repr(key))
    shown, = re.findall(r"python clock.py\n(.*?)```", README.read_text(), re.DOTALL)
    assert [project.run("-c", "import clock; clock.report()") for _ in range(2)] == [shown, ""]


def celery_command(number):
    """Return the manual's command. The workers share a machine here, so each needs a name and a file of its own."""
    command, = re.findall(r"(?m)^celery .*--beat.*", FRAMEWORKS.read_text())
    return (f"{{python}} -m {command} --hostname worker{number} --schedule beat{number} "
            "--concurrency 1 --loglevel info --without-mingle")


def test_celery_beat(tmp_path, cluster, client, key):
    project = prepare(tmp_path, cluster, "periodic.py", key)
    project.replace("periodic.py", "crontab(minute=0)", "1")
    with broker(project):
        project.env["CELERY_RESULT_BACKEND"] = project.env["CELERY_BROKER_URL"]
        with workers(project, client, key, map(celery_command, range(WORKERS))):
            assert_each_period_completes_once(project, cluster, key)
            until(lambda: project.read("log").count("s: (True, None)") == 2, 120)  # logged once it is stored
        stored = project.run("-c", "import periodic; redis = periodic.app.backend.client\n"
                                   "print(*redis.mget(redis.keys('celery-task-meta-*')))")
    assert stored.count('"result": [true, null]') == 2 and '"result": [false, null]' in stored


@pytest.mark.nightly
@pytest.mark.parametrize("deadline", [True, False])
def test_the_deadline_keeps_a_restarted_beat_from_sending_a_missed_run(tmp_path, cluster, key, deadline):
    project = prepare(tmp_path, cluster, "periodic.py", key)
    project.replace("periodic.py", "minute=0", f"minute={(datetime.now(UTC).minute + 30) % 60}")
    if not deadline:
        project.replace("periodic.py", "app.conf.beat_cron_starting_deadline = 300", "")
    program = """
import datetime, periodic
schedule = periodic.app.conf.beat_schedule["report"]["schedule"]
print(schedule.is_due(schedule.now() - datetime.timedelta(minutes=90)).is_due)
"""
    assert project.run("-c", program) == f"{not deadline}\n"
