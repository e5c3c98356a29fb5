"""Logs the calls of `once` that are skipped (PROTOCOL.md, "once-next-tick")."""

import math
from logging import INFO, WARNING

from . import wire
from .scheduler import Scheduler

WARNING_INTERVAL = 60.0  # a program that calls a job often meets the condition of the warning too


class SkipLog:
    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._quiet_until = -math.inf

    def report(self, key: bytes, done: wire.Done, called_at: float, period_ms: int) -> None:
        """Log a skip. It is a warning if the call is probably the schedule's next tick, whose run is then lost."""
        now = self._scheduler.now()
        call_age_ms = (now - called_at) * 1000
        skipped = (f"skipped the job {key.decode()!r}, because {done.label or 'another client'!r} "
                   f"completed it {done.age_ms / 1000:.0f} s ago")

        # The gap is between the starts of the two calls, so a machine of the same tick has none, however long it waits.
        gap = math.trunc((done.call_ms - call_age_ms) / 1000)
        is_next_tick = done.call_ms != 0 and gap * 1000 >= period_ms * 9 / 10
        if not is_next_tick or now < self._quiet_until:
            self._scheduler.log(INFO, "%s", skipped)
            return

        if done.age_ms < call_age_ms:  # however short the period, it would cover this call
            advice = "and succeeded only while this one waited"
        else:
            advice = ("so if this is the next scheduled run, "
                      "lower the period below the interval minus the job's duration")
        self._quiet_until = now + WARNING_INTERVAL
        self._scheduler.log(WARNING, "%s; that run was due %d s earlier, %s", skipped, gap, advice)
