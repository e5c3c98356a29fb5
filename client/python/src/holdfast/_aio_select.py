"""add_reader and add_writer for an event loop that lacks them, as the default one on Windows does.

A thread waits in select, and tells the loop which sockets are ready. It never reads or writes them. A report can be
false, as when a descriptor was closed and reused meanwhile. The callback then finds that its socket would block.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any

from ._runtime import Action, Gate, Wakeup, original, start_thread

CHECK_INTERVAL = 0.25  # a loop does not announce that it closes, so the thread polls for that
ERROR_PAUSE = 0.01  # keeps a lasting error of select from taking a whole CPU

_select = original("select", "select")
_sleep = original("time", "sleep")


class SelectThread:
    """Serves one loop, until that loop closes or is_needed returns False."""

    def __init__(self, loop: asyncio.AbstractEventLoop, is_needed: Callable[[], bool]) -> None:
        self._loop = loop
        self._is_needed = is_needed
        self._readers: dict[int, Action] = {}  # only the loop changes these two, and the thread takes copies
        self._writers: dict[int, Action] = {}
        self._wakeup: Wakeup | None = None
        self._delivered = Gate()
        self._running = False

    def add_reader(self, fd: int, callback: Callable[[Any], object], arg: Any) -> None:
        self._readers[fd] = partial(callback, arg)
        self._apply_change()

    def add_writer(self, fd: int, callback: Callable[[Any], object], arg: Any) -> None:
        self._writers[fd] = partial(callback, arg)
        self._apply_change()

    def remove_reader(self, fd: int) -> None:
        del self._readers[fd]
        self._apply_change()

    def remove_writer(self, fd: int) -> None:
        del self._writers[fd]
        self._apply_change()

    def notify_loop_closed(self) -> None:
        """End the thread before its next check, so that a quick series of loops does not accumulate threads."""
        self._delivered.open()
        self._interrupt_select()

    def _interrupt_select(self) -> None:
        if self._wakeup:
            self._wakeup.set()

    def _in_use(self) -> bool:
        return self._is_needed() and not self._loop.is_closed()

    def _apply_change(self) -> None:
        if self._running:
            self._interrupt_select()
        elif self._in_use():
            self._start()

    def _start(self) -> None:
        self._running = True
        try:
            self._wakeup = Wakeup()
            start_thread("holdfast-select", partial(self._run, self._wakeup))
        except (OSError, RuntimeError):
            # The process is out of descriptors or threads. The next change tries again, and until then the core's
            # timer reads the replies.
            self._wakeup = None
            self._running = False

    def _run(self, wakeup: Wakeup) -> None:
        try:
            while self._in_use():
                readable, writable = self._await_sockets(wakeup)
                if readable or writable:
                    self._report(readable, writable)
        finally:
            wakeup.close()
            self._running = False

    def _await_sockets(self, wakeup: Wakeup) -> tuple[set[int], set[int]]:
        """Return the sockets that may be readable, and those that may be writable."""
        readers = list(self._readers.copy())
        writers = list(self._writers.copy())
        try:
            # Windows reports a failed connect only in the third list. It rejects three empty lists, which the
            # wakeup's descriptor prevents.
            readable, writable, failed = _select([wakeup.fd, *readers], writers, writers, CHECK_INTERVAL)
            if wakeup.fd in readable:
                wakeup.clear()
        except (OSError, ValueError):  # the loop has just closed a socket, or select cannot take these descriptors
            _sleep(ERROR_PAUSE)
            return set(readers), set(writers)
        return set(readable) - {wakeup.fd}, {*writable, *failed}

    def _report(self, readable: Iterable[int], writable: Iterable[int]) -> None:
        """Wait for the loop to handle the sockets. Until then they stay ready, and more reports would pile up."""
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._deliver, readable, writable)

        delivered = False
        while not delivered and self._in_use():
            delivered = self._delivered.wait(CHECK_INTERVAL)

    def _deliver(self, readable: Iterable[int], writable: Iterable[int]) -> None:
        """Run on the loop. Each callback is looked up at its turn, because an earlier one may have removed it."""
        try:
            for ready, callbacks in (readable, self._readers), (writable, self._writers):
                for fd in ready:
                    if fd in callbacks:
                        callbacks[fd]()
        finally:
            self._delivered.open()
