"""Finds the threads that a block has stopped waiting for, so that its key stays taken until they have ended.

Cancelling `await asyncio.to_thread(job)` does not stop the job, and asyncio then offers no way to learn of its end. So
the loop's run_in_executor is wrapped. The wrapper passes on unchanged every call that is not made under a lock.
"""

import asyncio
import concurrent.futures
import itertools
import weakref
from collections.abc import Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Any

_LOOKUPS = ("getaddrinfo", "getnameinfo", "_getaddrinfo_debug")  # the loop's own calls, which do no work of the block
# This subclass of ThreadPoolExecutor pickles its functions, as a process pool does.
_INTERPRETER_POOL = getattr(concurrent.futures, "InterpreterPoolExecutor", ())

_blocks: ContextVar[tuple[AbandonedThreads, ...]] = ContextVar("holdfast_blocks", default=())
_wrapped_loops: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()


class AbandonedThreads:
    """The threads whose awaiting was cancelled within one block, also in the tasks that the block has created."""

    def __init__(self) -> None:
        """Begin with the block, in the task that enters it."""
        self.is_open = True
        self._calls: dict[Future[None], asyncio.Future[Any]] = {}  # each unfinished thread, and what awaits it
        outer = tuple(block for block in _blocks.get() if block.is_open)
        _blocks.set((*outer, self))
        _wrap(asyncio.get_running_loop())

    def add(self, thread: Future[None], awaited: asyncio.Future[Any]) -> None:
        self._calls[thread] = awaited
        thread.add_done_callback(self._calls.pop)

    def close(self, on_end: Callable[[], None]) -> bool:
        """End the block, and report whether threads still run. If so, the last of them calls on_end."""
        self.is_open = False
        threads = []
        for thread, awaited in self._calls.copy().items():
            if not awaited.cancelled():
                continue
            never_starts = thread.cancel()
            if not never_starts:
                threads.append(thread)

        ended = itertools.count(1)  # atomic, because the callbacks run on several threads

        def count(_: Future[None]) -> None:
            if next(ended) == len(threads):
                on_end()

        for thread in threads:
            thread.add_done_callback(count)
        return bool(threads)


def _wrap(loop: asyncio.AbstractEventLoop) -> None:
    with suppress(AttributeError, TypeError):  # a loop of an extension type may take no attribute or weak reference
        if loop not in _wrapped_loops:
            _wrapped_loops.add(loop)
            setattr(loop, "run_in_executor", partial(_run_in_executor, loop.run_in_executor))


def _run_in_executor(original: Callable[..., asyncio.Future[Any]], /, executor: Executor | None,
                     func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
    blocks = [block for block in _blocks.get() if block.is_open]
    has_threads = isinstance(executor, ThreadPoolExecutor | None) and not isinstance(executor, _INTERPRETER_POOL)
    if not blocks or not has_threads or getattr(func, "__name__", "") in _LOOKUPS:
        return original(executor, func, *args)

    thread: Future[None] = Future()  # it either starts or is cancelled, never both

    def run() -> Any:
        if not thread.set_running_or_notify_cancel():
            return None
        try:
            return func(*args)
        finally:
            thread.set_result(None)

    awaited = original(executor, run)
    for block in blocks:
        block.add(thread, awaited)
    awaited.add_done_callback(lambda _: thread.cancel())  # it has no effect on a thread that has started
    return awaited
