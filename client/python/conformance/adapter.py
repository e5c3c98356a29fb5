"""The conformance adapter of holdfast.Client. See client/conformance/README.md."""

import gc
import json
import queue
import sys
import threading

from messages import Failed, Message, events, lock_options, open_client, spin, write, write_error, write_holders

import holdfast

client: holdfast.Client
locks: dict[int, holdfast.Lock | holdfast.MultiLock] = {}
cancels: dict[int, holdfast.CancelToken] = {}
endings: dict[int, queue.Queue[bool]] = {}
release_on_close = False


def lead(number: int, lock: holdfast.Lock) -> None:
    write(id=number, token=str(lock.token))
    if endings[number].get():
        raise Failed


def execute(command: Message) -> None:
    global client, release_on_close
    number, reply = command["id"], Message()
    try:
        match command["op"]:
            case "open":
                client = open_client(holdfast.Client, command)
                release_on_close = command.get("release_on_close", False)
            case "acquire":
                lock = locks[number] = client.acquire(command["key"], cancel=cancels[number], **lock_options(command))
                reply = {"token": str(lock.token), "slot": lock.slot}
                if command.get("forget"):
                    del client, lock, locks[number]
                    gc.collect()
            case "acquire_all":
                locks[number] = client.acquire_all(command["keys"], cancel=cancels[number], **lock_options(command))
            case "campaign":
                endings[number] = queue.Queue()
                client.campaign(command["key"], lambda term: lead(number, term), **lock_options(command))
            case "once":
                endings[number] = queue.Queue()
                result = client.once(command["key"], command["period_ms"] / 1000, lambda held: lead(number, held),
                                     cancel=cancels[number], **lock_options(command))
                reply = {"ran": result.ran}
            case "run":
                endings[number] = queue.Queue()
                with client.lock(command["key"], cancel=cancels[number], **lock_options(command)) as held:
                    lead(number, held)
            case "finish":
                endings[command["target"]].put_nowait(command.get("fail", False))
            case "close":
                client.close(release=release_on_close)
            case "spin":
                spin(command)
            case "events":
                reply = {"events": events}
            case "check":
                reply = {"held": locks[command["target"]].held}
            case "release":
                locks[command["target"]].release(delay=command.get("delay_ms", 0) / 1000)
            case "renew_token":
                lease = command["lease_ms"] / 1000 if command.get("lease_ms") else None
                client.renew(command["key"], command["token"], lease=lease)
            case "watch":
                for holders in client.watch(command["key"], cancel=cancels[number]):
                    write_holders(command, holders)
            case "cancel":
                cancels[command["target"]].cancel()
        write(id=number, **reply)
    except Exception as error:
        write_error(command, error)


for line in sys.stdin:
    parsed = json.loads(line)
    cancels[parsed["id"]] = holdfast.CancelToken()
    threading.Thread(target=execute, args=(parsed,), daemon=True).start()
