"""The conformance adapter of holdfast.aio.Client. See client/conformance/README.md."""

import asyncio
import gc
import json
import sys

from messages import Failed, Message, events, lock_options, open_client, spin, write, write_error, write_holders

from holdfast import aio

client: aio.Client
locks: dict[int, aio.Lock | aio.MultiLock] = {}
tasks: dict[int, asyncio.Task[None]] = {}
endings: dict[int, asyncio.Queue[bool]] = {}
release_on_close = False


async def lead(number: int, lock: aio.Lock) -> None:
    write(id=number, token=str(lock.token))
    try:
        fail = await endings[number].get()
    except asyncio.CancelledError:  # the lock is expiring, or the suite has cancelled the call
        fail = await endings[number].get()
    if fail:
        raise Failed


async def execute(command: Message) -> None:
    global client, release_on_close
    number, reply = command["id"], Message()
    try:
        match command["op"]:
            case "open":
                client = open_client(aio.Client, command)
                release_on_close = command.get("release_on_close", False)
            case "acquire":
                lock = locks[number] = await client.acquire(command["key"], **lock_options(command))
                reply = {"token": str(lock.token), "slot": lock.slot}
                if command.get("forget"):
                    del client, lock, locks[number]
                    gc.collect()
            case "acquire_all":
                locks[number] = await client.acquire_all(command["keys"], **lock_options(command))
            case "campaign":
                endings[number] = asyncio.Queue()
                await client.campaign(command["key"], lambda term: lead(number, term), **lock_options(command))
            case "once":
                endings[number] = asyncio.Queue()
                result = await client.once(command["key"], command["period_ms"] / 1000, lambda held: lead(number, held),
                                           **lock_options(command))
                reply = {"ran": result.ran}
            case "run":
                endings[number] = asyncio.Queue()
                async with client.lock(command["key"], **lock_options(command)) as held:
                    await lead(number, held)
            case "finish":
                endings[command["target"]].put_nowait(command.get("fail", False))
            case "close":
                await client.close(release=release_on_close)
            case "spin":
                spin(command)
            case "events":
                reply = {"events": events}
            case "check":
                reply = {"held": locks[command["target"]].held}
            case "release":
                await locks[command["target"]].release(delay=command.get("delay_ms", 0) / 1000)
            case "renew_token":
                lease = command["lease_ms"] / 1000 if command.get("lease_ms") else None
                await client.renew(command["key"], command["token"], lease=lease)
            case "watch":
                async for holders in client.watch(command["key"]):
                    write_holders(command, holders)
            case "cancel":
                tasks[command["target"]].cancel()
        write(id=number, **reply)
    except asyncio.CancelledError:
        write(id=number, error="cancelled")
    except Exception as error:
        write_error(command, error)


async def main() -> None:
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = json.loads(line)
        tasks[command["id"]] = asyncio.create_task(execute(command))


asyncio.run(main())
