"""Runs generators as cooperative tasks."""

import logging
import math
from collections import deque
from collections.abc import Callable, Generator
from functools import partial
from typing import Any

from ..errors import Error

type Steps[T] = Generator[float, None, T]
log = logging.getLogger("holdfast")


class Task[T]:
    """One operation. Cancellation only sets a flag: the operation decides how to wind down."""

    __slots__ = ("steps", "on_done", "daemon", "finishes", "wake_at", "cancelled", "interrupted", "done", "result",
                 "error")
    result: T

    def __init__(self, steps: Steps[T], on_done: Callable[[], object] | None = None, daemon: bool = False) -> None:
        self.steps = steps
        self.on_done = on_done
        self.daemon = daemon  # closing the client does not wait for it
        self.finishes = False  # neither its caller's departure nor closing the client cancels it
        self.wake_at = math.inf
        self.cancelled = False
        self.interrupted = False  # its caller has left
        self.done = False
        self.error: Exception | None = None


class Scheduler:
    task: Task[Any]  # the one that is running

    def __init__(self, now: Callable[[], float]) -> None:
        self.now = now
        self.due = math.inf  # no task needs a tick before this time
        self.polled_at = -math.inf  # replies that had arrived by then have been read; they time out by this, not now
        self.tasks: dict[Task[Any], None] = {}  # a set that keeps its order
        self._ready: deque[Task[Any]] = deque()
        self.defer: Callable[[Callable[[], object]], object] = lambda event: event()  # a driver runs it elsewhere

    def log(self, level: int, message: str, *args: object, error: BaseException | None = None) -> None:
        """Log outside the core, because a handler may block. Even Logger.isEnabledFor may wait for a mutex."""
        if level >= log.getEffectiveLevel():
            self.defer(partial(log.log, level, message, *args, exc_info=error))

    def start[T](self, task: Task[T]) -> Task[T]:
        self.tasks[task] = None
        self._ready.append(task)
        return task

    def wake(self, task: Task[Any]) -> None:
        self._ready.append(task)

    def cancel(self, task: Task[Any]) -> None:
        task.cancelled = True
        self._ready.append(task)

    def interrupt(self, task: Task[Any]) -> None:
        """Cancel a task whose caller has left, unless it has to finish."""
        task.interrupted = True
        if not task.finishes:
            self.cancel(task)

    def sleep(self, until: float) -> Steps[None]:
        while self.now() < until and not self.task.cancelled:
            yield until

    def tick(self, read_all: Callable[[], object]) -> None:
        """Read the replies that have arrived, and wake the tasks whose time had come before that."""
        now = self.now()  # first, because the process may be paused at any point
        read_all()
        self.polled_at = now
        self.due = math.inf
        for task in self.tasks:
            if task.wake_at <= now:
                self._ready.append(task)
            elif task.wake_at < self.due:
                self.due = task.wake_at

    def run(self) -> None:
        """Run tasks until all are waiting."""
        while self._ready:
            task = self._ready.popleft()
            self.task = task
            if task not in self.tasks:  # it has ended, or has not started yet
                continue
            try:
                task.wake_at = next(task.steps)
                if task.wake_at < self.due:
                    self.due = task.wake_at
                continue
            except StopIteration as stop:
                task.result = stop.value
            except Error as error:
                task.error = error.with_traceback(None)  # the core's frames tell the caller nothing
            except MemoryError:  # other tasks depend on this one, so the driver replaces the whole core
                raise
            except Exception as error:
                task.error = error
                self.log(logging.ERROR, "internal error", error=error)
            task.done = True
            del self.tasks[task]
            if task.on_done:
                task.on_done()
