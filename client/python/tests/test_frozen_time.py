"""Programs whose own tests freeze the time, and with it the timers of asyncio."""

import asyncio
import threading
import time
from collections.abc import Awaitable

from conftest import Cluster
from freezegun import freeze_time

from holdfast import aio


async def finished(work: Awaitable[object]) -> object:
    """Await work, with a time limit that does not depend on the loop's clock."""
    task = asyncio.ensure_future(work)
    limit = threading.Timer(20, asyncio.get_running_loop().call_soon_threadsafe, [task.cancel])
    limit.start()
    try:
        return await task
    finally:
        limit.cancel()


async def renewal(lock: aio.Lock) -> None:
    """Wait for a renewal without calling the client, which could restart its timer."""
    lease, = lock._call.leases
    before = lease.valid_until
    while lease.valid_until == before:
        lock.check()
        await asyncio.to_thread(time.sleep, 0.02)


def test_locks_are_renewed_during_and_after_a_freeze(cluster: Cluster, key: str) -> None:
    async def main() -> None:
        client = aio.Client(cluster.endpoints)
        with freeze_time("2040-01-01"):
            earlier = await client.acquire(key, lease=3)
            await renewal(earlier)
        later = await client.acquire(key + "/later", lease=3)
        await asyncio.gather(renewal(earlier), renewal(later))
        await client.close(release=True)

    asyncio.run(main())


def test_waits_end_during_a_freeze(cluster: Cluster, key: str) -> None:
    async def lead(lock: aio.Lock) -> None:
        terms.append(lock.token)
        assert not await lock.lost.wait(0.01)
        if len(terms) == 1:
            await client.release(key, lock.token)  # the campaign pauses, and goes on

    async def main() -> None:
        await client.campaign(key, lead)
        await client.close()

    client = aio.Client(cluster.endpoints)
    terms: list[int] = []
    with freeze_time("2040-01-01"):
        asyncio.run(finished(main()))
    assert len(terms) == 2
