"""Lets a test say when a machine's scheduler is due, through a file with the time of that machine."""

import os
import threading
import time
from datetime import datetime
from pathlib import Path

import work

MACHINE = os.environ["MACHINE"]


def now():
    """Return the machine's time, which stands still until the test sets it."""
    return datetime.fromisoformat(Path(f"time-{MACHINE}").read_text())


def follow(scheduler):
    """Make APScheduler's job due whenever the test sets the time. That scheduler's clock cannot be replaced."""
    def run():
        seen = now()
        while not scheduler.running:
            time.sleep(0.05)
        work.record(f"scheduler:{os.getpid()}")

        while True:
            time.sleep(0.05)
            current = now()
            if current != seen:
                seen = current
                job.modify(next_run_time=datetime.now().astimezone())

    job, = scheduler.get_jobs()
    threading.Thread(target=run, daemon=True).start()
