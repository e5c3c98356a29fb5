"""Cancels the manual's run_locked during its release, and exits once the key is free.

Arguments: the example's source, and the gateway's URL and process ID.
"""

import asyncio
import os
import signal
import sys
from pathlib import Path
from typing import Any

import redis.asyncio


async def main(source: str, url: str, gateway: int) -> None:
    example: dict[str, Any] = {}
    exec(source, example)
    client = redis.asyncio.Redis.from_url(url)
    lock = client.lock("job", timeout=600)
    async with lock:
        pass  # loads the release script

    async def job() -> None:
        await lock.reacquire()  # a closed connection can still release a lock that was never extended
        os.kill(gateway, signal.SIGSTOP)
        # The gateway keeps answering until one of its threads has taken the signal.
        while ") T " not in Path(f"/proc/{gateway}/stat").read_text():
            await asyncio.sleep(0.001)
        asyncio.get_running_loop().call_later(0.2, task.cancel)

    task = asyncio.create_task(example["run_locked"](lock, job))
    await asyncio.wait([task])
    os.kill(gateway, signal.SIGCONT)
    assert task.cancelled(), task
    while await lock.locked():
        await asyncio.sleep(0.05)


asyncio.run(main(sys.argv[1], sys.argv[2], int(sys.argv[3])))
