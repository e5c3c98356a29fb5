"""Looks up host names, and falls back on their latest answers (PROTOCOL.md, "last-known-addresses")."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ..errors import Error
from .discovery import IP, Finder, Target
from .scheduler import Steps, Task
from .session import Lookup, NotFound
from .sessions import Sessions

MAX_ADDRESSES_PER_NAME = 32
# How long to wait for DNS. It is generous, because a last known address may belong to another host by now.
DNS_FALLBACK_DELAY = 0.3
DNS_VERDICT_DELAY = 2.0  # how much longer a lookup gets if such an address presents another cluster ID


@dataclass
class _SharedLookup:
    """A lookup in flight, and the dials that wait for it."""

    fallback_at: float
    waiters: list[Task[Any]] = field(default_factory=list)
    ips: list[IP] = field(default_factory=list)
    error: Error | None = None


class Resolver:
    """Runs one lookup for a name at a time, because each occupies a thread for as long as DNS is silent."""

    def __init__(self, sessions: Sessions, finder: Finder, on_result: Callable[[], object]) -> None:
        self._scheduler = sessions.scheduler
        self._sessions = sessions
        self._finder = finder
        self._on_result = on_result
        self._in_flight: dict[str, _SharedLookup] = {}

    def start_lookup(self, name: str) -> _SharedLookup:
        """Start a lookup unless one is in flight. The finder gets its result even if no dial waits any more."""
        if name not in self._in_flight:
            self._in_flight[name] = _SharedLookup(self._scheduler.now() + DNS_FALLBACK_DELAY)
            self._scheduler.start(Task(self._look_up(name), daemon=True))
        return self._in_flight[name]

    def resolve(self, target: Target) -> Steps[IP | None]:
        """Return the address to dial, or None if the name no longer has one at the target's position."""
        if target.former:
            address = self._finder.addresses.find(target)
            return address.ip if address else None

        shared = self.start_lookup(target.name)
        while not shared.ips:
            slow = self._scheduler.now() >= shared.fallback_at
            last_known = self._finder.last_known(target.name)
            if last_known and (slow or shared.error):
                return _address_of(target, last_known)
            if shared.error:
                raise shared.error
            yield from self._wait(shared, shared.fallback_at if last_known else math.inf)
        return _address_of(target, shared.ips)

    def confirm(self, target: Target, dialed: IP) -> Steps[IP | None]:
        """Give a lookup in flight more time. Return dialed, or what takes its place if DNS contradicts it."""
        shared = self._in_flight.get(target.name)
        if shared:
            until = shared.fallback_at + DNS_VERDICT_DELAY
            while not shared.ips and not shared.error and self._scheduler.now() < until:
                yield from self._wait(shared, until)

        ips = self._finder.last_known(target.name)
        return dialed if dialed in ips else _address_of(target, ips)

    def _wait(self, shared: _SharedLookup, until: float) -> Steps[None]:
        task = self._scheduler.task
        shared.waiters.append(task)
        try:
            yield until
        finally:
            shared.waiters.remove(task)

    def _look_up(self, name: str) -> Steps[None]:
        lookup = Lookup(name, self._scheduler.task)
        self._sessions.network.look_up(lookup)
        while not lookup.ips and not lookup.error:
            yield math.inf

        shared = self._in_flight.pop(name)
        shared.ips = sorted(set(lookup.ips))[:MAX_ADDRESSES_PER_NAME]
        shared.error = lookup.error
        if shared.ips:
            self._finder.resolved(name, shared.ips, self._scheduler.now())
        elif isinstance(shared.error, NotFound):
            # Without an accepted cluster ID, nothing would show that a former address has been reused.
            self._finder.not_found(name, keep_former=self._sessions.cluster.id != 0)

        self._on_result()
        for task in shared.waiters:
            self._scheduler.wake(task)


def _address_of(target: Target, ips: list[IP]) -> IP | None:
    return ips[target.position] if target.position < len(ips) else None
