"""Finds the grants of the `holdfast lock` processes that run this program (PROTOCOL.md, "enclosing-lock")."""

import os
from urllib.parse import parse_qsl

VARIABLE = "_HOLDFAST_LOCKS"


def enclosing_grants(keys: list[bytes]) -> dict[bytes, dict[int, int]]:
    """Return the owner of each token, by key, for the holders that may be waiting for this process."""
    grants: dict[bytes, dict[int, int]] = {}
    for entry in os.environ.get(VARIABLE, "").split():
        fields = dict(parse_qsl(entry))
        try:
            key = fields["key"].encode()
            token = int(fields["token"])
            owner = int(fields["owner"])
        except (KeyError, ValueError):
            continue

        if key in keys and 0 < token < 1 << 64 and not _detached_from(fields.get("process", "")):
            grants.setdefault(key, {})[token] = owner
    return grants


def _detached_from(process: str) -> bool:
    """Report whether this process is known not to descend from PID@NAMESPACE, as a job whose parent has exited."""
    ancestor, _, namespace = process.partition("@")
    try:
        if namespace != os.readlink("/proc/self/ns/pid"):
            return False

        pid = str(os.getppid())
        while pid not in (ancestor, "0", "1"):
            with open(f"/proc/{pid}/status", "rb") as status:
                pid = status.read().partition(b"\nPPid:")[2].split()[0].decode()
    except (OSError, IndexError):
        return False
    return pid != ancestor
