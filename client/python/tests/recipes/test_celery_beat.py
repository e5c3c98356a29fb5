"""The conditions that the manual gives for a job under Celery beat, with real beats and workers."""

import re
import time

import pytest
from conftest import until
from machines import Celery

pytestmark = pytest.mark.nightly

EXPIRES = 15  # in place of the manual's 300 s. Breaking the marker stands for the end of the period
# The manual's task is the short job here, and is due a minute after this one.
LONG_JOB = """
app.conf.beat_schedule["long"] = {"task": "periodic.long", "schedule": crontab(minute=59, nowfun=ticks.now)}

@app.task(queue="scheduled")
@locks.once(%r, 600)
def long():
    work.block()
"""
SHORT_JOB_ENDED = r"periodic\.report\[\S+\] succeeded|Discarding revoked task: periodic\.report"


@pytest.mark.parametrize("flags, completions", [
    pytest.param("--concurrency 6", 1, id="jobs times machines"),
    pytest.param("--concurrency 2", 1, id="a full pool"),
    pytest.param("--concurrency 2 --pool threads", 2, id="a full pool of threads repeats the job"),
])
def test_a_backlog_on_one_of_three_machines(tmp_path, cluster, client, key, flags, completions):
    with Celery(tmp_path, cluster, client, key) as machines:
        project = machines.project
        project.write("periodic.py", project.read("periodic.py").replace("expires=300", f"expires={EXPIRES}"))
        machines.replace("job.run()", 'work.record("complete")')
        machines.append(LONG_JOB % f"{key}/long")
        machines.flags = flags
        machines.start("a", "b", "c")

        with project.blocked():
            # The broker gives all copies of the long job to one machine, and the first copy of the short job too.
            machines.control("cancel_consumer", "b", "c")
            machines.advance(minute=59)
            for name in "a", "b", "c":
                machines.set_time(name)
            machines.await_log("Task periodic.long[", 3)
            until(lambda: client.holders(f"{key}/long").waiters, 120)
            machines.advance()
            machines.set_time("a")
            machines.await_log("Task periodic.report[", 1)
            expired_at = time.monotonic() + EXPIRES

            machines.control("cancel_consumer", "a")
            machines.control("add_consumer", "b", "c")
            for name in "b", "c":
                machines.set_time(name)
            until(lambda: len(re.findall(SHORT_JOB_ENDED, project.read("log"))) >= 2, 120)
            until(lambda: time.monotonic() > expired_at, 120)
            assert machines.completions() == 1
            ended_in_time = len(re.findall(SHORT_JOB_ENDED, project.read("log")))
            machines.end_period()

        until(lambda: len(re.findall(SHORT_JOB_ENDED, project.read("log"))) == 3, 120)
        assert machines.completions() == completions
        assert ended_in_time == (3 if flags == "--concurrency 6" else 2)


TRAPS = """
from celery.exceptions import SoftTimeLimitExceeded

@app.task(queue="scheduled", soft_time_limit=3)
@locks.once(%(key)r + "/swallowed", 600)
def swallowed():
    try:
        work.block()
    except SoftTimeLimitExceeded:
        pass

@app.task(queue="scheduled", soft_time_limit=3)
@locks.once(%(key)r + "/raised", 600)
def raised():
    work.block()

@app.task(queue="scheduled")
def replacement():
    work.record("replacement")

@app.task(queue="scheduled", bind=True)
@locks.once(%(key)r + "/replaced", 600)
def replaced(self):
    return self.replace(replacement.s())

@locks.once(%(key)r + "/above", 600)
@app.task(queue="scheduled")
def above():
    work.record("above")
"""


def test_the_mistakes_that_the_manual_names(tmp_path, cluster, client, key):
    def send(*tasks):
        project.run("-c", f"import periodic\nfor task in {tasks}: periodic.app.tasks['periodic.' + task].delay()")

    def result(task):
        return (cluster.job(f"{key}/{task}").get("last_run") or {}).get("result")

    with Celery(tmp_path, cluster, client, key) as machines:
        project = machines.project
        machines.append(TRAPS % {"key": key} + """
@celery.signals.worker_process_init.connect
def connect(**_):
    locks.ping()  # so that the time limit falls into the job
""")
        machines.start("a")
        with project.blocked():
            send("swallowed", "raised")
            until(lambda: (result("swallowed"), result("raised")) == ("succeeded", "failed"), 120)

        send("replaced", "replaced", "above", "above")
        until(lambda: project.events().count("replacement") == project.events().count("above") == 2, 120)
        assert result("above") is None
