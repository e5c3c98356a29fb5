"""A user's program for test_typing.py. A type checker must report exactly the lines that are marked."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from contextlib import aclosing, asynccontextmanager, closing
from itertools import islice
from typing import Any, TypeVar, assert_type, overload

import holdfast
import holdfast.aio

T = TypeVar("T")
threaded = holdfast.Client("127.0.0.1:7420")
client = holdfast.aio.Client("127.0.0.1:7420")
locked = client.lock("report")


@locked
def plain(number: int, *, unit: str = "") -> str:
    return f"{number}{unit}"


@client.lock_all(["a", "b"])
def procedure() -> None:
    pass


@locked
def returns_any() -> Any:
    pass


@locked
def returns_container() -> dict[str, Any]:
    return {}


@locked
def returns_awaitable() -> Awaitable[int]:
    return asyncio.sleep(0, 1)


@locked
def returns_task() -> asyncio.Task[int]:
    return asyncio.create_task(asyncio.sleep(0, 1))


@locked
async def coroutine(number: int) -> str:
    return str(number)


@locked
async def coroutine_of_any(value: Any) -> Any:
    return value


@locked
async def generic_coroutine(value: T) -> T:
    return value


@overload
async def overloaded(value: int) -> int: ...
@overload
async def overloaded(value: str) -> str: ...


async def overloaded(value: int | str) -> int | str:
    return value


@locked
async def iterator() -> AsyncIterator[int]:
    yield 1


@locked
async def iterable() -> AsyncIterable[Any]:
    yield 1


@locked
async def generator() -> AsyncGenerator[int, str]:
    yield 1


@locked
async def unannotated_generator():  # type: ignore[no-untyped-def]
    yield 1


@asynccontextmanager
@locked
async def manager() -> AsyncGenerator[int, None]:
    yield 1


class Service:
    @locked
    def plain(self, number: int) -> int:
        return number

    @classmethod
    @locked
    def create(cls) -> "Service":
        return cls()

    @locked
    async def coroutine(self, number: int) -> int:
        return number


@threaded.lock("report")
def blocking(number: int) -> str:
    return str(number)


async def plain_functions_are_awaited() -> None:
    assert_type(await plain(1, unit="s"), str)
    assert_type(await returns_container(), dict[str, Any])
    assert_type(await returns_awaitable(), int)
    assert_type(await returns_task(), int)
    assert_type(await (await Service.create()).plain(1), int)
    await procedure()
    await returns_any()
    await asyncio.create_task(plain(1))


async def mistakes_are_reported() -> None:
    procedure()  # rejected
    plain(1).upper()  # rejected
    returns_container().clear()  # rejected
    Service().plain(1)  # rejected
    coroutine(1)  # rejected
    coroutine_of_any(1)  # rejected
    await plain("1")  # rejected
    await coroutine("1")  # rejected
    await iterator()  # rejected
    await blocking(1)  # rejected


async def other_functions_keep_their_types() -> None:
    assert_type(await coroutine(number=1), str)
    assert_type(await generic_coroutine(len("")), int)
    assert_type(await locked(overloaded)(1), int)
    assert_type(await locked(overloaded)("1"), str)
    assert_type(await Service().coroutine(1), int)
    assert_type(iterator(), AsyncIterator[int])
    assert_type(iterable(), AsyncIterable[Any])
    assert_type(generator(), AsyncGenerator[int, str])
    assert_type(blocking(1), str)
    async for _ in unannotated_generator():  # type: ignore[no-untyped-call]
        pass
    async with manager() as number:
        assert_type(number, int)


def wrappers_keep_their_types(job: Callable[[int], Awaitable[T]]) -> Callable[[int], Awaitable[T]]:
    handler: Callable[[int], Coroutine[Any, Any, str]] = coroutine
    asyncio.run(handler(1))
    return locked(job)


AsyncFunction = TypeVar("AsyncFunction", bound=Callable[..., Awaitable[Any]])


def own_decorator(function: AsyncFunction) -> AsyncFunction:
    return client.lock("report")(function)


def untyped_job(job: Callable[..., Any]) -> Callable[..., Any]:
    return locked(job)


def own_decorator_factory(key: str) -> Callable[[AsyncFunction], AsyncFunction]:
    return client.lock(key)


Function = TypeVar("Function", bound=Callable[..., Any])


def own_factory_for_any_function(key: str) -> Callable[[Function], Function]:
    return client.lock(key)


async def watches_can_be_closed() -> None:
    with closing(threaded.watch("primary")) as changes:
        assert_type(next(changes), holdfast.Holders)
    async with aclosing(client.watch("primary")) as async_changes:
        assert_type(await anext(async_changes), holdfast.Holders)


def a_reassigned_watch_needs_an_annotation() -> Iterator[holdfast.Holders]:
    changes: Iterator[holdfast.Holders] = threaded.watch("primary")
    changes = islice(changes, 3)
    return changes


def watches_are_iterators() -> tuple[Iterator[holdfast.Holders], AsyncIterator[holdfast.Holders]]:
    return threaded.watch("primary"), client.watch("primary")


@threaded.once("report", 600, at_most=900)
def scheduled(day: int) -> str:
    return str(day)


@client.once("report", 600)
async def scheduled_coroutine(day: int) -> str:
    return str(day)


async def once_keeps_the_types() -> None:
    assert_type(scheduled(1), holdfast.OnceResult[str])
    assert_type(await scheduled_coroutine(1), holdfast.OnceResult[str])
    assert_type(threaded.once("report", 600, lambda lock: lock.token).value, int | None)
    assert_type(await client.once("report", 600, lambda lock: coroutine(lock.token)), holdfast.OnceResult[str])
    scheduled("monday")  # rejected
    await client.once("report", 600)  # rejected
    print(threaded.once("report", 600).ran)  # rejected
