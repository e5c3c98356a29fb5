"""What lock, lock_all and once of the client for asyncio return."""

import inspect
import sys
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack
from functools import partial, wraps
from types import TracebackType
from typing import Any, overload

from . import _lazy as lazy
from ._blocks import Blocks, Caller
from ._common import BaseLock, BaseScope
from ._once import BaseOnceDecorator, OnceResult


class ScopedLock(BaseLock):
    async def _leave(self, raised: BaseException | None) -> None:
        """Release the lock at the end of a block."""
        raise NotImplementedError


type AsyncCallable = Callable[..., Awaitable[Any] | AsyncIterable[Any]]


class AsyncScope[L: ScopedLock](BaseScope, AbstractAsyncContextManager[L]):
    """An async context manager and decorator. Every use acquires the lock anew, so tasks can share one."""

    def __init__(self, keys: list[bytes], acquire: Callable[[], Awaitable[L]]) -> None:
        super().__init__(keys)
        self._acquire = acquire
        self._blocks: Blocks[L] = Blocks()

    # These two are not coroutine functions, because the caller is known only during the call.
    def __aenter__(self) -> Coroutine[Any, Any, L]:
        self._used = True
        return self._enter(Caller(sys._getframe(1)))

    def __aexit__(self, kind: type[BaseException] | None, raised: BaseException | None,
                  traceback: TracebackType | None) -> Coroutine[Any, Any, None]:
        if self._exiting():
            return self._skip_exit()
        return self._exit(Caller(sys._getframe(1)), raised)

    async def _skip_exit(self) -> None:
        """Leave the key to expire with its lease, because no event loop will send a release."""

    async def _enter(self, caller: Caller) -> L:
        lock = await self._acquire()
        self._blocks.enter(caller, lock)
        return lock

    async def _exit(self, caller: Caller, raised: BaseException | None) -> None:
        ended, candidates = self._blocks.exit(caller)
        if ended:
            async with AsyncExitStack() as stack:
                for lock in ended:
                    stack.push_async_callback(lock._leave, raised)
        elif raised is None:
            self._report_loss(candidates)

    @overload
    def __call__[AsyncFunction: AsyncCallable](  # type: ignore[overload-overlap]
        self, function: AsyncFunction,
    ) -> AsyncFunction:
        ...

    # No AsyncFunction gets this far. Without it here, mypy finds the overloads ambiguous for an argument whose type is
    # a type variable, as in a program's own decorator, and infers Any.
    @overload
    def __call__[**P, T, AsyncFunction: AsyncCallable](
        self, function: Callable[P, T] | AsyncFunction,
    ) -> Callable[P, Coroutine[Any, Any, T]]:
        ...

    def __call__(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Hold the lock while each call of function is awaited, or from an async generator's first step to its end."""
        self._used = True
        if lazy.kind(function) == "generator":
            raise TypeError(f"the generator {function!r} cannot await a lock; make it async, or use holdfast.Client")
        if lazy.kind(function, wrapped=True) == "async generator":
            return wraps(function)(_generator_function(self._acquire, function))

        async def call(*args: Any, **kwargs: Any) -> Any:
            return await call_locked(await self._acquire(), lambda _: function(*args, **kwargs))

        return wraps(function)(call)


class AsyncOnceDecorator(BaseOnceDecorator):
    def __init__(self, key: str, once: Callable[[Callable[[Any], Any]], Awaitable[OnceResult[Any]]]) -> None:
        super().__init__(key)
        self._once = once

    @overload
    def __call__[**P, T](self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, OnceResult[T]]]:
        ...

    @overload
    def __call__[**P, T](self, function: Callable[P, T]) -> Callable[P, Coroutine[Any, Any, OnceResult[T]]]:
        ...

    def __call__(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Make each call of function a call of once, which has to be awaited."""
        self._used = True
        lazy.kind(function)  # refuses what is not a function

        async def call(*args: Any, **kwargs: Any) -> OnceResult[Any]:
            return await self._once(lambda _: function(*args, **kwargs))

        return wraps(function)(call)


async def call_locked[L: ScopedLock](lock: L, function: Callable[[L], Any]) -> Any:
    """Return the awaited function(lock), and release the lock when any unfinished work in that result has ended."""
    try:
        result = function(lock)
        if inspect.isawaitable(result):
            result = await result
        successor = await _hand_over(lock, result)
        if successor is not None:
            return successor
        lazy.refuse(result, "the locked function", "await it in the function", awaitable=Coroutine)
    except BaseException as raised:
        await lock._leave(raised)
        raise
    await lock._leave(None)
    return result


async def _hand_over(lock: ScopedLock, result: Any) -> object:
    """If result has work left to do, return what takes its place and releases the lock after that work."""
    if lazy.is_async_generator(result):
        async def granted() -> ScopedLock:
            return lock

        generator = _generator_function(granted, lambda: result, pause=True)()
        await anext(generator)  # a generator that has not started would not clean up
        return generator
    held = ExitStack()
    held.callback(lock._abandon)
    held.push(partial(lazy.end_job, lock))
    return lazy.hand_over(held, lock, result)


def _generator_function(acquire: Callable[[], Awaitable[ScopedLock]], function: Callable[..., Any],
                        pause: bool = False) -> Callable[..., AsyncGenerator[Any, Any]]:
    """Wrap an async generator function, which has no `yield from`. With pause, first yield None under the lock."""
    async def generate(*args: Any, **kwargs: Any) -> AsyncGenerator[Any, Any]:
        lock = await acquire()
        raised = None

        try:
            inner = function(*args, **kwargs)
            if not lazy.is_async_generator(inner):
                lazy.refuse(inner, "the locked function", "put the lock's decorator directly on the async generator")
                raise TypeError(f"{function!r} did not return the async generator that it wraps; "
                                "put the lock's decorator directly on the async generator")
            try:
                if pause:
                    yield None
                step = inner.asend
                argument = None
                while True:
                    if step == inner.asend:  # an exception is passed on even after a loss
                        lock.check()
                    try:
                        item = await _unhooked(step, argument)
                    except StopAsyncIteration:
                        return
                    try:
                        argument = yield item
                        step = inner.asend
                    except GeneratorExit:
                        raise
                    except BaseException as thrown:
                        step = inner.athrow
                        argument = thrown
            finally:
                await inner.aclose()
        except GeneratorExit as closed:  # unlike a coroutine, an async generator can wait while it is closed
            lock._end_job(closed)
            return
        except BaseException as error:
            raised = error
            raise
        finally:
            await lock._leave(raised)

    return generate


def _unhooked(step: Callable[[Any], Awaitable[Any]], argument: Any) -> Awaitable[Any]:
    """Call step without registering its generator with the loop, which would close it regardless of the lock."""
    hooks = sys.get_asyncgen_hooks()
    sys.set_asyncgen_hooks(None, lambda _: None)
    try:
        return step(argument)
    finally:
        sys.set_asyncgen_hooks(*hooks)
