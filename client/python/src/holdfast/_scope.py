"""What lock, lock_all and once of the client for threads return."""

import sys
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, ExitStack
from functools import wraps
from types import TracebackType
from typing import Any, cast

from . import _lazy as lazy
from ._blocks import Blocks, Caller
from ._common import BaseLock, BaseScope
from ._once import BaseOnceDecorator, OnceResult

USE_AIO = "use holdfast.aio.Client for async code"


class Scope[L: BaseLock](BaseScope, AbstractContextManager[L]):
    """A context manager and decorator. Every use acquires the lock anew, so threads can share one."""

    def __init__(self, keys: list[bytes], hold: Callable[[], AbstractContextManager[L]]) -> None:
        super().__init__(keys)
        self._hold = hold
        self._blocks: Blocks[tuple[AbstractContextManager[L], L]] = Blocks()

    def __enter__(self) -> L:
        self._used = True
        caller = Caller(sys._getframe(1))
        held = self._hold()
        lock = held.__enter__()
        self._blocks.enter(caller, (held, lock))
        return lock

    def __exit__(self, kind: type[BaseException] | None, raised: BaseException | None,
                 traceback: TracebackType | None) -> None:
        if self._exiting():
            return

        ended, candidates = self._blocks.exit(Caller(sys._getframe(1)))
        if len(ended) == 1:  # an ExitStack would keep an interrupted release in a reference cycle
            held, _ = ended[0]
            held.__exit__(kind, raised, traceback)
        elif ended:
            with ExitStack() as stack:
                for held, _ in ended:
                    stack.callback(held.__exit__, kind, raised, traceback)
        elif raised is None:
            self._report_loss(lock for _, lock in candidates)

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        """Hold the lock during each call of function, or from a generator's first step to its end."""
        self._used = True
        refuse_async(function)

        def generate(*args: Any, **kwargs: Any) -> Generator[Any, Any, Any]:
            with self._hold() as lock:
                return (yield from lazy.delegate(lock, function(*args, **kwargs)))

        def call(*args: Any, **kwargs: Any) -> Any:
            return call_locked(self._hold(), lambda _: function(*args, **kwargs))

        return cast(F, wraps(function)(generate if lazy.kind(function) == "generator" else call))


class OnceDecorator(BaseOnceDecorator):
    def __init__(self, key: str, once: Callable[[Callable[[Any], Any]], OnceResult[Any]]) -> None:
        super().__init__(key)
        self._once = once

    def __call__[**P, T](self, function: Callable[P, T]) -> Callable[P, OnceResult[T]]:
        """Make each call of function a call of once."""
        self._used = True
        refuse_async(function)

        @wraps(function)
        def call(*args: P.args, **kwargs: P.kwargs) -> OnceResult[T]:
            return self._once(lambda _: function(*args, **kwargs))

        return call


def refuse_async(function: object) -> None:
    if lazy.kind(function) in ("coroutine", "async generator"):
        raise TypeError(f"this lock would block the event loop of {function!r}; {USE_AIO}")


def call_locked[L: BaseLock](hold: AbstractContextManager[L], function: Callable[[L], Any]) -> Any:
    """Return function(lock), and hold the lock until any unfinished work in that result has ended."""
    with ExitStack() as stack:
        lock = stack.enter_context(hold)
        result = function(lock)
        successor = lazy.hand_over(stack, lock, result)
        if successor is not None:
            return successor
        lazy.refuse(result, "the locked function", USE_AIO)
        return result
