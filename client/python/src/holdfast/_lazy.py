"""Recognizes functions whose body runs only after they have returned, and keeps that body under its lock.

These rules are frozen, as are those of _aio_work. They infer from a result's type whether it has work left, and each
extension has also caught results that had none. A program with another kind of result uses a `with` block.

`once` neither refuses a returned iterator nor waits for a returned future. The work behind an iterator may have begun,
as with `pool.map`, so every machine would fail and repeat it. A future may need the caller to go on, so the wait could
deadlock.
"""

import atexit
import gc
import inspect
import itertools
import sys
import weakref
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable, Iterator
from contextlib import AsyncContextDecorator, AsyncExitStack, ContextDecorator, ExitStack
from functools import partial
from typing import Any, Literal, Protocol

from . import _starlette as starlette
lazy from ._aio_timer import sleep  # programs with threads should not have to load asyncio
from ._common import BaseLock
from ._core.scheduler import log

Kind = Literal["plain", "coroutine", "generator", "async generator"]
_CALLING_ITERATORS = (Generator, map, filter, itertools.starmap, itertools.filterfalse, itertools.takewhile,
                      itertools.dropwhile)
# The streaming responses of Django, Flask and FastAPI, with the attributes that read and replace their bodies.
_RESPONSE_BODIES = {
    ("django.http.response", "StreamingHttpResponse"): ("_iterator", "streaming_content"),
    ("werkzeug.wrappers.response", "Response"): ("response", "response"),
    ("starlette.responses", "StreamingResponse"): ("body_iterator", "body_iterator"),
}

_iterated_jobs: weakref.WeakSet[BaseLock] = weakref.WeakSet()  # the locks of once whose functions returned iterators


class Future(Protocol):
    """What the futures of asyncio and of concurrent.futures have in common."""

    def cancel(self) -> bool:
        ...

    def add_done_callback(self, callback: Callable[[Any], object], /) -> None:
        ...


def kind(function: object, *, wrapped: bool = False) -> Kind:
    """Tell what a call returns, as far as that is declared. With wrapped, a plain wrapper counts as what it wraps."""
    if not callable(function):
        raise TypeError(f"expected a function, not {type(function).__name__}; "
                        "put decorators such as @classmethod and @property above the lock")

    for candidate in function, type(function).__call__:
        if inspect.iscoroutinefunction(candidate):
            return "coroutine"
        if inspect.isgeneratorfunction(candidate):
            return "generator"
        if inspect.isasyncgenfunction(candidate):
            return "async generator"

    if isinstance(function, partial):
        return kind(function.func, wrapped=wrapped)
    inner = getattr(function, "__wrapped__", None)
    return kind(inner, wrapped=True) if wrapped and callable(inner) else "plain"


def is_iterator(result: object) -> bool:
    """Report whether consuming result runs the caller's code: a generator or map, also inside a zip, chain or such."""
    def reaches(item: object, depth: int) -> bool:
        from_process_pool = type(item).__name__ in ("IMapIterator", "IMapUnorderedIterator")
        if from_process_pool or isinstance(item, _CALLING_ITERATORS):
            return True
        adapter = isinstance(item, (Iterator, tuple)) and type(item).__module__ in ("builtins", "itertools")
        return adapter and depth > 0 and any(reaches(each, depth - 1) for each in gc.get_referents(item))

    return isinstance(result, Iterator) and reaches(result, depth=8)


def _batch(result: Any, matches: Callable[[Any], bool]) -> list[Any]:
    """Return result if it matches, or its items if it is a plain collection of nothing but matches."""
    groups: list[Iterable[Any]] = [[result]]
    if type(result) in (list, tuple, set):
        groups = [result]
    elif type(result) is dict:
        groups = [result.keys(), result.values()]

    for group in groups:
        if all(matches(item) for item in group):
            return list(group)
    return []


def pending(result: object) -> list[Future]:
    """Return the unfinished futures or tasks that result consists of."""
    return [future for future in _futures(result) if not future.done()]


def _futures(result: object) -> list[Any]:
    return _batch(result, lambda item: hasattr(type(item), "add_done_callback"))


def _end_job_if_failed(lock: BaseLock, futures: list[Any]) -> None:
    """Give a listed job the failure of one of the finished futures that its function has returned."""
    if not lock._call.spec.listed:  # asyncio no longer logs an exception that has been read
        return
    for future in futures:
        if future.cancelled():
            lock._end_job(GeneratorExit())
        elif future.exception() is not None:
            # A scheduler ignores what a job returns, and asyncio no longer logs this exception.
            log.error("the job under %r has failed in a future that its function returned", lock,
                      exc_info=future.exception())
            lock._end_job(future.exception())


def _is_observable(result: object) -> bool:
    """Report whether result is a ReactiveX observable. A subject is not lazy: it only passes events on."""
    shape = type(result)
    return all(hasattr(shape, name) for name in ("subscribe", "pipe", "run")) and not hasattr(shape, "on_next")


def is_async_generator(result: object) -> bool:
    return hasattr(type(result), "asend")


def is_context_manager(result: object) -> bool:
    """Report whether result comes from @contextmanager or @asynccontextmanager, and so has yet to run."""
    return isinstance(result, (ContextDecorator, AsyncContextDecorator)) and hasattr(result, "gen")


def refuse(result: object, name: str, remedy: str, *, awaitable: type = Awaitable) -> None:
    """Raise TypeError if result stands for work that is not done yet, and keep that work from running."""
    if is_context_manager(result):
        remedy = "put @contextmanager or @asynccontextmanager above the lock's decorator, or take the lock in the body"
    elif _is_observable(result):
        remedy = "run or await the observable in the function"
    elif futures := pending(result):
        for future in futures:
            future.cancel()
    elif isinstance(result, Generator):
        result.close()
    elif coroutines := _batch(result, inspect.iscoroutine):
        for coroutine in coroutines:
            coroutine.close()
    elif not (isinstance(result, awaitable) or is_iterator(result) or is_async_generator(result)):
        return
    raise TypeError(f"{name} returned a {type(result).__name__} object, whose work would be done too late; {remedy}")


def delegate(lock: BaseLock, source: Iterable[Any]) -> Generator[Any, Any, Any]:
    """Like `yield from source`, but raise LockLost instead of resuming it without the lock."""
    inner = source if isinstance(source, Generator) else (item for item in source)
    step: Callable[[Any], Any] = inner.send
    argument = None

    try:
        while True:
            if step == inner.send:  # an exception is passed on even after a loss
                lock.check()
            try:
                item = step(argument)
            except StopIteration as stop:
                return stop.value
            try:
                argument = yield item
                step = inner.send
            except GeneratorExit:
                raise
            except BaseException as thrown:
                step = inner.throw
                argument = thrown
    finally:
        inner.close()


def hand_over(held: ExitStack, lock: BaseLock, result: Any) -> object:
    """If result has work left to do, take over held until that is done, and return what replaces result."""
    futures = _futures(result)
    if not all(future.done() for future in futures):
        _hold_for_futures(held.pop_all(), lock, futures)
        return result
    _end_job_if_failed(lock, futures)
    if is_iterator(result):
        return _hold_for_iterator(held.pop_all(), lock, result)

    response = result[0] if type(result) is tuple and result else result  # a Flask view may add a status and headers
    taken_over = _hold_for_response(held, lock, response)
    return result if taken_over else None


def end_job(lock: BaseLock, kind: object, raised: BaseException | None, traceback: object) -> None:
    """An exit callback that gives a listed job the result of the work that it has left."""
    lock._end_job(raised)


def _hold_for_response(held: ExitStack, lock: BaseLock, response: Any) -> bool:
    """Take over held if response streams a lazy body, and report whether it does."""
    bases = ((base.__module__, base.__name__) for base in type(response).__mro__)
    attributes = next((_RESPONSE_BODIES[base] for base in bases if base in _RESPONSE_BODIES), None)
    if not attributes:
        return False

    content_type = getattr(response, "headers", {}).get("content-type", "")
    if content_type.startswith("text/event-stream"):
        return False  # it lasts for as long as the browser is connected

    read, replace = attributes
    body: Any = getattr(response, read, None)
    if is_iterator(body):
        setattr(response, replace, _hold_for_iterator(held.pop_all(), lock, body))
    elif is_async_generator(body) and not starlette.is_in_memory(body):
        setattr(response, replace, _hold_for_async_body(held.pop_all(), lock, body))
        starlette.drop_body_when_sent(response)
    else:
        return False
    return True


def _hold_for_futures(held: ExitStack, lock: BaseLock, futures: list[Future]) -> None:
    finished = itertools.count(1)  # atomic, because the callbacks may run on several threads

    def count(_: Future) -> None:
        if next(finished) == len(futures):
            _end_job_if_failed(lock, futures)
            held.close()

    for future in futures:
        future.add_done_callback(count)


def _hold_for_async_body(held: ExitStack, lock: BaseLock, body: AsyncGenerator[Any, Any]) -> AsyncGenerator[Any, Any]:
    async def stream() -> AsyncGenerator[Any, Any]:
        if_unsent.detach()
        try:
            async with AsyncExitStack() as cleanup:
                cleanup.push(partial(end_job, lock))
                cleanup.push_async_callback(_close_threaded, starlette.content(body))
                cleanup.push_async_callback(body.aclose)
                lock.check()
                async for chunk in body:
                    yield chunk
                    lock.check()
        finally:
            release(held)

    def release(_: ExitStack) -> None:
        lock._abandon()  # closing held could block the event loop, so it is only kept alive until now

    generator = stream()
    if_unsent = weakref.finalize(generator, release, held)
    return generator


async def _close_threaded(source: object) -> None:
    """Close a generator that a thread pool iterates, so that its last step and its clean-up run under the lock."""
    if inspect.isgenerator(source):
        while source.gi_running:  # cancelling a task does not stop the thread that it waits for
            await sleep(0.01)
        source.close()


def _hold_for_iterator(held: ExitStack, lock: BaseLock, source: Iterable[Any]) -> Generator[Any, Any, Any]:
    """Return a generator of source's items that leaves held when it is exhausted, closed or discarded."""
    def run() -> Generator[Any, Any, Any]:
        exiting = sys.is_finalizing
        try:
            with held:
                try:
                    yield None
                    result = yield from delegate(lock, source)
                    lock.check()
                    return result
                finally:
                    if isinstance(source, Generator):
                        source.close()
        except Exception:
            if not exiting():  # by then the globals of any module may be None, even those that ExitStack needs
                raise

    generator = run()
    next(generator)  # a generator that has not started would not clean up
    if lock._call.spec.period:
        _iterated_jobs.add(lock)
    return generator


@atexit.register
def _end_unread_jobs() -> None:
    """Warn of each job whose iterator is still unread. Later, the globals of any module may be None."""
    for lock in list(_iterated_jobs):
        lock._end_job(GeneratorExit())
