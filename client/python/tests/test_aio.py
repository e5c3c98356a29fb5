"""holdfast.aio.Client against a real cluster."""

import asyncio
import inspect
import socket
import time
from collections.abc import Awaitable, Callable

import pytest
from conftest import Cluster

import holdfast
from holdfast import aio


def with_client(test: Callable[[aio.Client, str], Awaitable[None]]) -> Callable[[Cluster, str], None]:
    def run(cluster: Cluster, key: str) -> None:
        async def main() -> None:
            async with asyncio.timeout(300), aio.Client(cluster.endpoints) as client:
                await test(client, key)

        asyncio.run(main())

    return run


@pytest.mark.parametrize("name", aio.__all__)
def test_same_api(name: str) -> None:
    def api(cls: type) -> dict[str, list[str]]:
        return {member: [p for p in inspect.signature(value).parameters if p != "cancel"] if callable(value) else []
                for member, value in inspect.getmembers(cls) if not member.startswith("_")}

    assert api(getattr(aio, name)) == api(getattr(holdfast, name))


@with_client
async def test_thousands_of_calls_in_flight(client: aio.Client, key: str) -> None:
    async def work(n: int) -> int:
        async with client.lock(f"{key}/{n % 500}", value="v" * 1024, wait=200, lease=200) as lock:
            return lock.token

    assert len(set(await asyncio.gather(*map(work, range(3000))))) == 3000


@with_client
async def test_cancellation_at_any_await_leaves_no_orphan(client: aio.Client, key: str) -> None:
    async def work() -> None:
        async with client.lock_all([key, key + "/2"], lease=200):
            await asyncio.sleep(0)

    cancelled = 0
    for turns in range(300):
        task = asyncio.create_task(work())
        for _ in range(turns % 30):
            await asyncio.sleep(0.0005 if turns % 7 == 0 else 0)
        while task.cancel():  # again and again, so that the clean-up is cancelled too
            cancelled += 1
            await asyncio.sleep(0)
        await (await client.acquire_all([key, key + "/2"], wait=20)).release()
    assert cancelled


@with_client
async def test_blocked_loop_finds_the_lock_lost(client: aio.Client, key: str) -> None:
    losses: asyncio.Queue[holdfast.LockLost] = asyncio.Queue()
    with pytest.raises(holdfast.LockLost):
        async with client.lock(key, lease=3, on_lost=losses.put) as lock:
            time.sleep(3)
            assert not lock.held and lock.lost.is_set()
    assert "not renewed" in str(await losses.get())


@with_client
async def test_campaign_cancels_a_deposed_leader(client: aio.Client, key: str) -> None:
    watch, terms = client.watch(key), []

    async def lead(lock: aio.Lock) -> int:
        terms.append(lock.token)
        assert [(h.token, h.value) for h in await anext(watch)] == [(lock.token, "me")]
        if len(terms) == 1:
            await client.release(key, lock.token)
            await asyncio.Future()
        return len(terms)

    assert await client.campaign(key, lead, value="me") == 2


@with_client
async def test_renewal_by_hand(client: aio.Client, key: str) -> None:
    async with client.lock(key, renew=False) as lock:
        await lock.renew(1000)
        assert (await client.holders(key))[0].remaining > 900
        await client.renew(key, lock.token, lease=2000)
        assert (await client.holders(key))[0].remaining > 1900


@pytest.mark.parametrize("release", [False, True])
def test_closing_the_client_stops_its_leader(cluster: Cluster, key: str, release: bool) -> None:
    async def main() -> None:
        async def lead(_: aio.Lock) -> None:
            await client.close(release=release)
            await asyncio.Event().wait()

        async with aio.Client(cluster.endpoints) as client:
            with pytest.raises(holdfast.Closed):
                await asyncio.wait_for(client.campaign(key, lead), 30)

    asyncio.run(main())


def test_a_connection_that_closed_between_two_loops_is_not_used(cluster: Cluster, key: str) -> None:
    client = aio.Client(cluster.endpoints)

    async def connect() -> list[socket.socket]:
        await client.ping()
        return [connection.sock for connection in client._network()._connections.values()]

    async def try_lock() -> None:
        async with client.lock(key, wait=0):
            pass
        await client.close()

    for sock in asyncio.run(connect()):
        sock.shutdown(socket.SHUT_RD)
    asyncio.run(try_lock())
