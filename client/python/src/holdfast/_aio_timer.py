"""Timers for asyncio that run in real time, even while a program's tests have replaced the clock.

A loop schedules by time.monotonic, which freezegun stops at a date. A timer that is set then does not fire during the
freeze, and is decades away after it. Leases run on regardless, so a thread does the waiting in that case.
"""

import asyncio
import inspect
import time
from contextlib import suppress

from ._runtime import Action, Gate, start_thread


class _ThreadTimer:
    def __init__(self, loop: asyncio.AbstractEventLoop, delay: float, action: Action) -> None:
        self._loop = loop
        self._delay = delay
        self._action = action
        self._cancelled = False
        self._wake = Gate()
        start_thread("holdfast-timer", self._wait)

    def cancel(self) -> None:
        self._cancelled = True
        self._wake.open()

    def _wait(self) -> None:
        self._wake.wait(self._delay)
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._fire)

    def _fire(self) -> None:
        if not self._cancelled:
            self._action()


def call_later(loop: asyncio.AbstractEventLoop, delay: float, action: Action) -> asyncio.TimerHandle | _ThreadTimer:
    clock_replaced = not inspect.isbuiltin(time.monotonic)
    if clock_replaced:
        with suppress(RuntimeError):  # no thread can be started
            return _ThreadTimer(loop, delay, action)
    return loop.call_later(delay, action)


async def sleep(delay: float, wake: asyncio.Event | None = None) -> None:
    """Return after the delay, or as soon as wake is set. Leave wake cleared."""
    wake = wake or asyncio.Event()
    timer = call_later(asyncio.get_running_loop(), delay, wake.set)
    try:
        await wake.wait()
    finally:
        timer.cancel()
        wake.clear()
