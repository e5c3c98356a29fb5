"""A minimal event loop on a thread of its own, with the method names of asyncio's.

Python runs signal handlers only on the main thread, so KeyboardInterrupt never interrupts the core. Other threads
reach it through a deque and a socket, so there is no mutex that an interrupt or a fork could leave locked.
asyncio's own loop takes longer to wake, and a forked child's copy of it would share the parent's epoll instance.
"""

import sys
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from . import _runtime as runtime
from ._clock import now

if sys.platform == "win32":
    _select = runtime.original("select", "select")
else:
    _new_poller = runtime.original("select", "poll")
    _IN = runtime.original("select", "POLLIN")
    _OUT = runtime.original("select", "POLLOUT")

Callback = tuple[Callable[[Any], object], Any]


class Timer:
    def __init__(self, at: float, callback: Callback) -> None:
        self.at = at
        self.callback: Callback | None = callback

    def cancel(self) -> None:
        self.callback = None


class ThreadLoop:
    def __init__(self) -> None:
        self.stopped = False
        self.thread: int | None = None
        self._posted: deque[Callback] = deque()
        self._readers: dict[int, Callback] = {}
        self._writers: dict[int, Callback] = {}
        self._timer: Timer | None = None
        self._sleeping = False
        self._poller: Any = None  # discarded when the descriptors change
        self._wakeup = runtime.Wakeup()
        self.add_reader(self._wakeup.fd, runtime.Wakeup.clear, self._wakeup)

    def start(self, on_failure: Callable[[BaseException], object]) -> None:
        """Start the thread. Any exception in it ends the loop, because it leaves the core in an unknown state."""
        runtime.start_thread("holdfast", partial(self._run, on_failure))

    def call_soon_threadsafe(self, callback: Callable[[Any], object], arg: Any) -> None:
        if self.stopped:
            raise RuntimeError("the loop has stopped")
        self._posted.append((callback, arg))
        if self._sleeping:
            self._wakeup.set()

    def call_later(self, delay: float, callback: Callable[[Any], object], arg: Any) -> Timer:
        """Set the loop's only timer."""
        self._timer = Timer(now() + delay, (callback, arg))
        return self._timer

    def add_reader(self, fd: int, callback: Callable[[Any], object], arg: Any) -> None:
        self._readers[fd] = callback, arg
        self._poller = None

    def add_writer(self, fd: int, callback: Callable[[Any], object], arg: Any) -> None:
        self._writers[fd] = callback, arg
        self._poller = None

    def remove_reader(self, fd: int) -> None:
        del self._readers[fd]
        self._poller = None

    def remove_writer(self, fd: int) -> None:
        del self._writers[fd]
        self._poller = None

    def stop(self) -> None:
        """End the loop after this turn. Once its thread has started, only that thread may call this."""
        self.stopped = True
        self._wakeup.close()

    def _poll(self, timeout: float | None) -> list[Callback]:
        if sys.platform == "win32":
            readable, writable, failed = _select(self._readers, self._writers, self._writers, timeout)
            return [self._readers[fd] for fd in readable] + [self._writers[fd] for fd in writable + failed]

        readers = self._readers
        writers = self._writers
        if self._poller is None:  # select cannot take descriptors above 1023
            self._poller = _new_poller()
            for fd in readers | writers:
                self._poller.register(fd, (_IN if fd in readers else 0) | (_OUT if fd in writers else 0))

        ready = []
        timeout_ms = None if timeout is None else timeout * 1000
        for fd, event in self._poller.poll(timeout_ms):
            # An error or a hang-up concerns both the reader and the writer.
            if event != _OUT and fd in readers:
                ready.append(readers[fd])
            if event != _IN and fd in writers:
                ready.append(writers[fd])
        return ready

    def _run(self, on_failure: Callable[[BaseException], object]) -> None:
        try:
            self.thread = runtime.thread_id()
            while not self.stopped:
                self._turn()
        except BaseException as error:
            on_failure(error)

    def _turn(self) -> None:
        timeout = max(self._timer.at - now(), 0) if self._timer else None
        # The flag is set before the queue is checked, so a concurrent post is either seen here or sends a wake-up.
        self._sleeping = True
        ready = self._poll(0 if self._posted else timeout)
        self._sleeping = False

        if self._posted:
            posted = [self._posted.popleft() for _ in range(len(self._posted))]
            ready = posted + ready

        timer = self._timer
        if timer and timer.at <= now():
            self._timer = None
            if timer.callback:
                ready.append(timer.callback)
        for callback, arg in ready:
            callback(arg)
