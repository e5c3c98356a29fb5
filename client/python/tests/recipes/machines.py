"""Runs a scheduler's recipe from the manual on several machines, each of which is a process group."""

import os
import re
import signal
import subprocess
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

from conftest import BINARY, until
from harness import FRAMEWORKS, Project, broker

# The job records a completion only if nothing has cut it off.
JOB = """
import asyncio, os, ticks, work

def run():
    work.record("start:" + ticks.MACHINE)
    work.block()
    work.record("complete")

async def run_async():
    work.record("start:" + ticks.MACHINE)
    while os.path.exists("blocked"):
        await asyncio.sleep(0.01)
    work.record("complete")
"""
IMPORTS = "import job, logging, ticks, work\nlogging.basicConfig(level=logging.INFO)\n"


class Machines(ExitStack):
    """The machines of one job. A subclass adapts a recipe, so that it fires when the test calls tick."""

    recipe: str  # the name of its file in the manual

    def __init__(self, directory, cluster, client, key):
        super().__init__()
        self.client = client
        self.key = key
        self.processes = {}
        self.time = datetime(2020, 1, 1, 0, 30, tzinfo=UTC)

        self.project = project = Project(directory, cluster)
        project.write("job.py", JOB)
        project.write("ticks.py", Path(__file__).with_name("ticks.py").read_text())
        project.write(self.recipe, IMPORTS + project.read(self.recipe))
        self.replace('"billing/report"', repr(key))

    def replace(self, old, new):
        self.project.replace(self.recipe, old, new)

    def append(self, source):
        self.project.write(self.recipe, self.project.read(self.recipe) + source)

    def command(self, name):
        return f"{{python}} {self.recipe}"

    def await_log(self, text, count):
        until(lambda: self.project.read("log").count(text) >= count, 120)

    def start(self, *names):
        for name in names:
            self.set_time(name)
            self.project.env["MACHINE"] = name
            self.processes[name] = self.enter_context(self.project.started(self.command(name)))
        until(lambda: all(map(self.is_ready, names)), 120)

    def is_ready(self, name):
        return f"scheduler:{self.processes[name].pid}" in self.project.events()

    def set_time(self, name):
        self.project.write("new-time", self.time.isoformat())
        (self.project.directory / "new-time").rename(self.project.directory / f"time-{name}")

    def advance(self, minute=0):
        """Go to just after the next time at that minute of an hour. No machine sees this before set_time."""
        due = self.time.replace(minute=minute, second=1)
        self.time = due if due > self.time else due + timedelta(hours=1)

    def tick(self):
        """Make the job due on all machines."""
        self.advance()
        for name in self.processes:
            self.set_time(name)

    def start_run(self):
        """Make the blocked job due on the machines a and b, and return the names of its holder and its waiter."""
        self.advance()
        self.set_time("a")
        holder = until(self.runs, 120)[0]
        waiter = "b" if holder == "a" else "a"
        self.keep_calls_from(holder)
        self.set_time("b")
        until(lambda: self.client.holders(self.key).waiters == 1, 120)
        return holder, waiter

    def keep_calls_from(self, name):
        """Make sure that the next call is made on another machine."""

    def terminate(self, name):
        """Send SIGTERM, and wait until the machine has handled it or has ended."""
        process = self.processes[name]
        handled = self.project.events().count("stopping")
        process.terminate()
        until(lambda: self.project.events().count("stopping") > handled or process.poll() is not None, 120)

    def kill(self, name):
        os.killpg(self.processes[name].pid, signal.SIGKILL)

    def await_exit(self, name):
        self.processes.pop(name).wait(180)

    def end_period(self):
        command = [BINARY, "break", "--now", f"{self.key}.holdfast-once"]
        subprocess.run(command, env=self.project.env, check=True, timeout=60)

    def runs(self):
        """Return the machine of each run that has started."""
        return re.findall(r"start:(\w+)", self.project.read("journal"))

    def completions(self):
        return self.project.events().count("complete")


class APScheduler(Machines):
    recipe = "clock.py"

    def __enter__(self):
        far_minute = (datetime.now(UTC).minute + 30) % 60  # so that the real clock fires nothing
        self.replace("minute=0", f"minute={far_minute}")
        self.replace("scheduler.start()", "ticks.follow(scheduler); scheduler.start()")
        self.adapt()
        return self

    def adapt(self):
        self.replace('print("writing the report")', "job.run()")
        self.replace("stop.put(True)", '(stop.put(True), work.record("signaled"))')
        self.replace("scheduler.pause()", 'scheduler.pause(); work.record("stopping")')


class AsyncIOScheduler(APScheduler):
    recipe = "aio_clock.py"

    def adapt(self):
        self.replace('print("writing the report")', "await job.run_async()")
        self.replace("await stop.wait()", 'await stop.wait(); work.record("stopping")')


class Celery(Machines):
    recipe = "periodic.py"
    flags = ""  # they override those of the manual

    def __enter__(self):
        self.replace('print("writing the report")', "job.run()")
        self.replace("crontab(minute=0)", "crontab(minute=0, nowfun=ticks.now)")
        self.append("""
import celery.signals, os

app.conf.beat_max_loop_interval = 0.2

@celery.signals.beat_init.connect
def beat_started(sender, **_):
    sender.scheduler  # reads the machine's time, from which the schedule counts
    work.record(f"beat:{os.getpgrp()}")

@celery.signals.worker_ready.connect
def worker_started(**_):
    work.record(f"worker:{os.getpgrp()}")

@celery.signals.worker_shutting_down.connect
def stopping(**_):
    work.record("stopping")
""")
        self.enter_context(broker(self.project))
        return self

    def command(self, name):
        """Return the manual's command. The machines share a directory here, so each needs a name and a file."""
        command, = re.findall(r"(?m)^celery .*--beat.*", FRAMEWORKS.read_text())
        return (f"{{python}} -m {command} --hostname {name}@test --schedule beat-{name} --loglevel info "
                f"--without-mingle {self.flags}")

    def is_ready(self, name):
        group = self.processes[name].pid
        return {f"beat:{group}", f"worker:{group}"} <= set(self.project.events())

    def keep_calls_from(self, name):
        self.control("cancel_consumer", name)

    def control(self, command, *names):
        destination = [f"{name}@test" for name in names]
        call = f"{command}('scheduled', destination={destination}, reply=True, timeout=120)"
        self.project.run("-c", f"import periodic; assert len(periodic.app.control.{call}) == {len(names)}")
