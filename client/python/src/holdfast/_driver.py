"""Runs the core on a background thread, to which callers post their tasks before they wait."""

import atexit
import math
import threading
from collections.abc import Iterable
from functools import partial

from . import _runtime as runtime
from ._clock import now
from ._common import POLL, CancelToken
from ._core.engine import CLOSE_TIMEOUT, TRANSPORT_TIMEOUT
from ._core.scheduler import Task, log
from ._events import Events
from ._loop import ThreadLoop
from ._network import Network
from ._runtime import Action
from ._settings import Settings
from .errors import Cancelled, Indeterminate

CANCEL_TIMEOUT = 1.0  # for the server to confirm a cancellation
FLUSH_TIMEOUT = 1.0  # for the last hooks and log records of a client that is closed
# A core with a task runs several times a second. Counting a caller's polls instead of reading the clock ignores
# the time for which the whole process was paused.
MAX_SILENT_POLLS = round(TRANSPORT_TIMEOUT / POLL)

_running: set[ThreadNetwork] = set()
_loop_warning = runtime.real_lock()  # taken by the one caller in this process that warns, and never released


def warn_if_blocking_loop() -> None:
    """Warn once of a wait on an event loop. Unlike warnings.warn, a log record cannot fail the call under -W error."""
    if _loop_warning.locked() or not runtime.blocks_event_loop():
        return
    is_first = _loop_warning.acquire(blocking=False)
    if is_first:
        log.warning("holdfast.Client was called on a running event loop, and stops all of its tasks while it waits, "
                    "even one that holds the key; use holdfast.aio.Client in `async def`, or call from a thread")


def _poll[T](task: Task[T], done: runtime.Gate) -> bool:
    """Wait a moment for task, and report whether it is done."""
    return done.wait(POLL) or task.done


class ThreadNetwork(Network):
    loop: ThreadLoop

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings, ThreadLoop())
        self.events = Events()
        self.engine.on_closed_late = self._stop
        self._pause = runtime.real_lock()  # never released: waiting for it is a sleep that needs no memory
        self._pause.acquire()

        try:
            self.events.start()
            self.loop.start(self._fail)
        except RuntimeError as error:
            self._stop()
            raise RuntimeError(f"holdfast cannot start its thread ({error}): check the limit on threads, "
                               "and use the client before the interpreter exits") from None
        _running.add(self)

    def defer(self, event: Action, droppable: bool = True) -> None:
        self.events.post(event, droppable)

    def _fail(self, error: BaseException) -> None:
        """Run on the core's thread as it dies."""
        self.engine.fault = "the client's thread failed"  # at once, because all that follows needs memory
        while True:
            try:
                self.engine.abort(f"the client's thread failed with {error!r}", error)
                self._stop()
                return
            except MemoryError:
                self._pause.acquire(True, POLL)
            except BaseException:
                self._stop()
                raise

    def _stop(self) -> None:
        self.loop.stop()
        self.events.stop()
        _running.discard(self)

    def _stop_if_closed(self) -> None:
        if self.engine.closed:
            self._stop()

    def wait[T](self, task: Task[T], cancel: CancelToken | None = None) -> T:
        """Run task in the core, and cancel it if the caller is interrupted."""
        if cancel is not None and not isinstance(cancel, CancelToken):
            raise TypeError(f"cancel must be a holdfast.CancelToken, not {type(cancel).__name__}")
        warn_if_blocking_loop()
        done = self.events.gate()
        task.on_done = done.open

        def stop() -> None:
            self.post(partial(self.engine.interrupt, task))

        try:
            if cancel:
                cancel._listeners.append(stop)
                if cancel.cancelled:
                    raise Cancelled("cancelled")
            self.post(partial(self.engine.start, task))
            if cancel and cancel.cancelled:  # a cancellation may have overtaken the start
                stop()
            self._await_task(task, done, cancel)
        except BaseException:
            stop()
            raise
        finally:
            if cancel and stop in cancel._listeners:
                cancel._listeners.remove(stop)

        if task.error:
            raise task.error
        return task.result

    def _await_task[T](self, task: Task[T], done: runtime.Gate, cancel: CancelToken | None) -> None:
        """Return when task is done, or raise if the core will not finish it."""
        give_up_at = math.inf
        steps_seen = self.steps
        silent_polls = 0
        while not _poll(task, done):
            if self.engine.closed or self.engine.forked:
                finished = _poll(task, done)  # a core that has just closed still ends its tasks
                if not finished:
                    raise self.engine.interruption()

            if task.cancelled and cancel:
                give_up_at = min(give_up_at, now() + CANCEL_TIMEOUT - POLL)  # up to one poll has passed already
                if now() >= give_up_at:
                    raise Indeterminate("cancelled, but the server has not confirmed that")

            silent_polls = silent_polls + 1 if steps_seen == self.steps else 0
            steps_seen = self.steps
            if silent_polls >= MAX_SILENT_POLLS:
                raise Indeterminate(f"the client's thread has not run for {TRANSPORT_TIMEOUT:g} s")

    def wait_briefly(self, task: Task[None]) -> None:
        """Run task for a finalizer, which may be on the core's thread or under a mutex that the core needs."""
        done = self.events.gate()
        task.on_done = done.open
        self.post(partial(self.engine.start, task))
        if runtime.thread_id() != self.loop.thread:
            done.wait(CANCEL_TIMEOUT)

    def shut_down(self, release: bool) -> None:
        if self not in _running or self.engine.forked:
            return
        done = self.events.gate()
        flushed = self.events.gate()

        def closed() -> None:
            self.events.post(flushed.open, droppable=False)
            self._stop_if_closed()
            done.open()

        task = Task(self.engine.close(release, threading.get_ident()), closed)
        self.post(partial(self.engine.start, task))
        until = now() + 2 * CLOSE_TIMEOUT
        while self in _running and not task.done and now() < until:  # another thread may be closing it too
            done.wait(POLL)
        if task.done:
            flushed.wait(FLUSH_TIMEOUT)

    def shut_down_when_idle(self) -> None:
        """Close a discarded client, but not while the program may be working under one of its locks."""
        task = Task(self.engine.close_when_idle(), on_done=self._stop_if_closed)
        self.post(partial(self.engine.start, task))


@atexit.register
def shut_down(networks: Iterable[ThreadNetwork] = _running, release: bool = False) -> None:
    for network in list(networks):
        network.shut_down(release)
