"""What both adapters share: the translation between the suite's JSON and the client's API."""

import json
import os
import ssl
import sys
import threading
import time
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "src"))

import holdfast  # noqa: E402


class Failed(Exception):
    """What the function of a campaign or a job raises on request."""


Message = dict[str, Any]
KINDS: list[tuple[type[Exception], str]] = [
    (holdfast.Timeout, "timeout"), (holdfast.Busy, "busy"), (holdfast.Indeterminate, "indeterminate"),
    (holdfast.NotHeld, "not_held"), (holdfast.Refused, "refused"), (ValueError, "refused"),
    (holdfast.Unavailable, "unavailable"), (holdfast.Cancelled, "cancelled"), (holdfast.Closed, "closed"),
    (holdfast.UnknownRun, "unknown_run"), (holdfast.NotRecorded, "not_recorded"), (Failed, "failed"),
]
_output = threading.Lock()
events: list[str] = []
HOOKS = holdfast.Hooks(
    done=lambda op, key, _, error: events.append(f"{op} {key} {'failed' if error else 'ok'}"),
    jeopardy=lambda lock, _: events.append(f"jeopardy {lock.key}"), safe=lambda lock: events.append(f"safe {lock.key}"),
    lost=lambda lock, _: events.append(f"{'held' if lock.held else 'lost'} {lock.key}"),
    connected=lambda _: events.append("connected"), disconnected=lambda *_: events.append("disconnected"))


def write(**message: object) -> None:
    with _output:
        print(json.dumps(message), flush=True)


def write_error(command: Message, error: Exception) -> None:
    kind = next((name for kind, name in KINDS if isinstance(error, kind)), type(error).__name__)
    write(id=command["id"], error=kind, message=str(error))


def write_holders(command: Message, holders: holdfast.Holders) -> None:
    write(id=command["id"], holders=[{"token": str(h.token), "value": h.value} for h in holders])


def spin(command: Message) -> None:
    until = time.monotonic() + command["wait_ms"] / 1000
    all_started = threading.Event()  # or each start would wait for the GIL, and block an event loop meanwhile

    def compute() -> None:
        all_started.wait()
        while time.monotonic() < until:
            pass

    for _ in range(command["threads"]):
        threading.Thread(target=compute, daemon=True).start()
    all_started.set()


def open_client[Client: (holdfast.Client, holdfast.aio.Client)](kind: type[Client], command: Message) -> Client:
    options = client_options(command)
    if command.get("cert"):  # only from_env follows files that get rotated
        files = {
            "HOLDFAST_TLS_CA": command["ca"],
            "HOLDFAST_TLS_CERT": command["cert"],
            "HOLDFAST_TLS_KEY": command["private_key"],
        }
        return kind.from_env(files, endpoints=command["endpoints"], **options)

    if command.get("ca"):
        options["tls"] = ssl.create_default_context(cafile=command["ca"])
    return kind(command["endpoints"], **options)


def client_options(command: Message) -> Message:
    options = {"secret": command.get("secret") or None, "cluster_name": command.get("cluster", "")}
    if command.get("hooks"):
        options["hooks"] = HOOKS
    if "connect_timeout_ms" in command:
        options["connect_timeout"] = command["connect_timeout_ms"] / 1000
    return options


def lock_options(command: Message) -> holdfast.LockOptions:
    options: holdfast.LockOptions = {
        "wait": command["wait_ms"] / 1000, "lease": command["lease_ms"] / 1000,
        "retry": command.get("retry", command["op"] in ("once", "run")), "listed": command.get("listed", False),
        "limit": command.get("limit", 1), "shared": command.get("shared", False), "value": command.get("value", ""),
        "at_least": command.get("at_least_ms", 0) / 1000, "at_most": command.get("at_most_ms", 0) / 1000,
        "renew": not command.get("no_renew", False),
    }
    if command.get("unset_wait"):
        del options["wait"]
    if not command.get("forget") and not command.get("unwatched"):
        options["on_lost"] = lambda _: write(lost=command["id"])
    return options
