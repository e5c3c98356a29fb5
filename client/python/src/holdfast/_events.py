"""Runs the program's hooks, log handlers and callbacks away from the core, which they must not delay."""

from collections import deque
from contextlib import suppress
from functools import partial

from . import _runtime as runtime
from ._core.scheduler import log
from ._runtime import Action, Gate, Hub

MAX_EVENTS = 1 << 16  # behind a hook or a log handler that is blocked


class Events:
    """A queue with one consumer: a thread, or greenlets once the main thread has used the client on a hub."""

    def __init__(self) -> None:
        self._queue: deque[Action] = deque()
        self._hub: Hub | None = None
        self._owner = runtime.process()
        self._consuming = runtime.real_lock()
        self._wake = Gate()
        self._stopped = False

    def start(self) -> None:
        runtime.start_thread("holdfast-events", self._run)

    def gate(self) -> Gate:
        """Return a gate for the caller to wait on."""
        hub = runtime.current_hub()
        if hub and runtime.on_main_thread():
            self._hub = hub
        return Gate(hub)

    def post(self, event: Action, droppable: bool = True) -> None:
        """Run event after all earlier ones."""
        if droppable and len(self._queue) >= MAX_EVENTS:
            return
        self._queue.append(event)
        hub = self._hub
        if hub:
            hub.call_soon(partial(hub.spawn, self._consume))
        else:
            self._wake.open()

    def spawn(self, name: str, callback: Action) -> None:
        """Run callback on a thread or greenlet of its own, or in the queue if no thread can be started."""
        def run_unless_forked() -> None:
            if runtime.process() == self._owner:
                callback()

        hub = self._hub
        if hub:
            hub.call_soon(partial(hub.spawn, run_unless_forked))
            return
        try:
            runtime.start_thread(name, callback)
        except RuntimeError:
            self.post(callback, droppable=False)

    def stop(self) -> None:
        """End the thread once the queue is empty."""
        self._stopped = True
        self._wake.open()

    def _run(self) -> None:
        stopped = False
        while not stopped:
            try:
                self._wake.wait(3600)
                stopped = self._stopped  # read first, so that every event from before the stop is consumed
                if not self._hub:
                    self._consume(BaseException)
            except MemoryError:  # the next event tries again
                pass

    def _consume(self, survived: type[BaseException] = Exception) -> None:
        """Empty the queue. In a greenlet, KeyboardInterrupt and the like are meant for the program."""
        while self._queue and runtime.process() == self._owner:
            is_consumer = self._consuming.acquire(blocking=False)
            if not is_consumer:  # the other one checks the queue again after its event
                return
            try:
                if self._queue:
                    event = self._queue.popleft()
                    event()
            except survived:
                with suppress(Exception):
                    log.exception("a hook or a log handler failed")
            finally:
                self._consuming.release()
