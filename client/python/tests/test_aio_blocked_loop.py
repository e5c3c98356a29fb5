"""Another task blocks the event loop just after a call has begun.

A client that left its writes to a later turn of the loop, for example to batch them, would fail these tests.
"""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import start_node, until

import holdfast
from holdfast import aio

BLOCKED = 1.0
WAIT = 0.2


def block_loop_next(action):
    """Block the loop from the caller's next suspension until action has returned."""
    async def block():
        with ThreadPoolExecutor() as pool:  # the threaded client warns of a call on an event loop
            pool.submit(action).result()

    return asyncio.create_task(block())


@pytest.mark.parametrize("way", ["lock", "token", "block"])
def test_release_is_sent_before_the_loop_blocks(cluster, client, key, way):
    def see_the_key_free():
        time.sleep(BLOCKED)
        until(lambda: not client.holders(key))

    async def main():
        async with aio.Client(cluster.endpoints) as holder:
            if way == "block":
                async with holder.lock(key, lease=200):
                    blocker = block_loop_next(see_the_key_free)
            else:
                lock = await holder.acquire(key, lease=200)
                blocker = block_loop_next(see_the_key_free)
                await (lock.release() if way == "lock" else holder.release(key, lock.token))
            await blocker

    asyncio.run(main())


@pytest.mark.parametrize("connected", [True, False])
def test_acquire_is_not_sent_after_its_deadline(tmp_path, key, connected):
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
            blocker = block_loop_next(free_the_key_late)
            with pytest.raises(holdfast.Timeout if connected else holdfast.Unavailable):
                await waiter.acquire(key, wait=WAIT)
            await blocker

            # A late grant would have taken a token, even if the client had released it at once.
            async with waiter.lock(key, wait=30) as lock:
                assert lock.token == held.token + 1
        finally:
            await waiter.close()

    with start_node(tmp_path) as node, holdfast.Client(node.endpoints) as rival:
        held = rival.acquire(key, lease=200)
        asyncio.run(main())
