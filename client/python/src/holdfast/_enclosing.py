"""Finds the grants of the `holdfast lock` processes that run this program (PROTOCOL.md, "enclosing-lock")."""

import os
from itertools import pairwise
from typing import NamedTuple
from urllib.parse import parse_qsl

VARIABLE = "_HOLDFAST_LOCKS"
WATCHDOG = b"job-watchdog"  # the name of the process through which `holdfast lock` runs its job


class _Process(NamedTuple):
    name: bytes
    parent: int
    session: int
    ignores_hangup: bool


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


def _detached_from(wrapper_id: str) -> bool:
    """Report whether the wrapper, as PID@NAMESPACE, is known not to wait for this process."""
    wrapper_pid, _, namespace = wrapper_id.partition("@")
    try:
        if namespace != os.readlink("/proc/self/ns/pid"):
            return False

        chain = [_read_process(os.getpid())]
        while chain[-1].parent != int(wrapper_pid):
            if chain[-1].parent <= 1:
                return True
            chain.append(_read_process(chain[-1].parent))
        wrapper = _read_process(int(wrapper_pid))
    except (OSError, IndexError, ValueError):
        return False

    # A daemon is an orphan, and therefore the child of a watchdog.
    adopted = [child for child, parent in pairwise(chain) if parent.name == WATCHDOG]
    return any(each.session != wrapper.session or (each.ignores_hangup and not wrapper.ignores_hangup)
               for each in adopted)


def _read_process(pid: int) -> _Process:
    with open(f"/proc/{pid}/stat", "rb") as file:
        head, _, tail = file.read().rpartition(b")")
    fields = tail.split()
    ignored_signals = int(fields[30])
    return _Process(name=head.partition(b"(")[2], parent=int(fields[1]), session=int(fields[3]),
                    ignores_hangup=bool(ignored_signals & 1))
