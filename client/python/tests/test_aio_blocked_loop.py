"""Another task blocks the event loop just after a call has begun.

A client that left its writes to a later turn of the loop, for example to batch them, would fail these tests.
Each call also runs as the second of its turn, because a batch may begin only after the first write.
"""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack

import pytest
from conftest import start_node, until

import holdfast
from holdfast import aio

BLOCKED = 1.0
WAIT = 0.2


async def call_and_block(call, action, first=None):
    """In one turn of the loop, begin first and call, and then block the loop until action has returned."""
    async def block():
        with ThreadPoolExecutor() as pool:  # the threaded client warns of a call on an event loop
            pool.submit(action).result()

    calls = [first, call] if first else [call]
    for result in await asyncio.gather(*calls, block(), return_exceptions=True):
        if isinstance(result, BaseException):
            raise result


@pytest.mark.parametrize("way", ["lock", "token", "block"])
@pytest.mark.parametrize("second", [False, True], ids=["alone", "second"])
def test_release_is_sent_before_the_loop_blocks(cluster, client, key, way, second):
    def see_the_key_free():
        time.sleep(BLOCKED)
        until(lambda: not client.holders(key))

    async def main():
        async with aio.Client(cluster.endpoints) as holder:
            scope = AsyncExitStack()
            if way == "block":
                await scope.enter_async_context(holder.lock(key, lease=200))
                release = scope.aclose()
            else:
                lock = await holder.acquire(key, lease=200)
                release = lock.release() if way == "lock" else holder.release(key, lock.token)
            await call_and_block(release, see_the_key_free, holder.holders(key) if second else None)

    asyncio.run(main())


@pytest.mark.parametrize(("connected", "second"), [(True, False), (True, True), (False, False)],
                         ids=["alone", "second", "unconnected"])
def test_acquire_is_not_sent_after_its_deadline(tmp_path, key, connected, second):
    """The key becomes free only after the deadline, so the node grants it only to an acquire that was sent late."""
    def free_the_key_late():
        rival.holders(key)  # lets a slow node read a punctual acquire before the sleep begins
        time.sleep(BLOCKED)
        held.release()

    async def main():
        waiter = aio.Client(node.endpoints)
        try:
            if connected:
                await waiter.ping()
            first = waiter.holders(key) if second else None
            with pytest.raises(holdfast.Timeout if connected else holdfast.Unavailable):
                await call_and_block(waiter.acquire(key, wait=WAIT), free_the_key_late, first)

            # A late grant would have taken a token, even if the client had released it at once.
            async with waiter.lock(key, wait=30) as lock:
                assert lock.token == held.token + 1
        finally:
            await waiter.close()

    with start_node(tmp_path) as node, holdfast.Client(node.endpoints) as rival:
        held = rival.acquire(key, lease=200)
        asyncio.run(main())
