"""When to probe a standby session, and when to dial an address (PROTOCOL.md, section 15, "Fleets").

A lone client tries all addresses at once. In a fleet, every pause grows with the spread, so that the load on the
nodes does not.
"""

import math
import random
from dataclasses import dataclass, field

from ..errors import Error
from .link import Identity
from .sessions import DEAD_TIMEOUT, Sessions

MIN_BACKOFF, MAX_BACKOFF = 0.02, 0.4
SPARE_TIME = 0.4  # for which the address of a silent node is left alone, because the node may just be slow
ANNOUNCE_TIMEOUT = 1.0  # for which followers may name a leader that has not announced itself


def jitter(pause: float) -> float:
    return pause * random.uniform(0.5, 1.5)


def refill_pause(spread: float) -> float:
    return 2 + 12 * spread


@dataclass(eq=False)
class Address:
    name: str
    endpoint: bool  # configured, as opposed to learned from a redirect
    routes: set[str] = field(default_factory=set)  # from the latest lookup; see Link.routes
    dialing: bool = False
    answered: bool = False  # a handshake, at any time
    accepts: bool = True  # the latest attempt got a TCP connection
    dialed_at: float = -math.inf
    refill_at: float = -math.inf  # no attempt in the background starts before it
    wasted: float = 0.0  # grows with each consecutive slow failure
    next_at: float = -math.inf
    tried_at: float = -math.inf
    failures: int = 0
    tried: bool = False  # in this search
    error: Error | None = None  # of the latest attempt in this search
    seen: Identity = Identity()  # in the latest attempt in this search; endpoints only
    referrer: Identity = Identity()  # the cluster of the node that redirected here
    allow_v1: bool = False  # that cluster may have members with only version 1
    v1_until: float = -math.inf
    named: str = ""  # the leader that it last named

    def back_off(self, now: float, slow: bool = False) -> None:
        pause = MAX_BACKOFF if slow else min(MIN_BACKOFF * 2 ** min(self.failures, 3), 0.1)
        self.failures += 1
        self.tried_at = now
        self.next_at = now + max(MIN_BACKOFF, random.uniform(pause / 2, pause))


class Search:
    """The schedule of one search for the leader."""

    def __init__(self, sessions: Sessions, addresses: dict[str, Address]) -> None:
        self.sessions = sessions
        self.addresses = addresses
        self.now = sessions.scheduler.now
        self.began = self.now()
        self.listen_until = self.began + 1.5 * sessions.spread + jitter(sessions.spread)  # for an announcement
        self._next_dial = -math.inf  # of any address
        self._named: Address | None = None  # as the leader, by the latest redirects
        self._named_since = self._named_at = -math.inf

    def note_leader(self, address: Address | None) -> bool:
        """Record the leader that a follower names, and report whether it is a new one."""
        news, self._named, self._named_at = address is not self._named, address, self.now()
        if news and address:
            self._named_since, self._next_dial = self._named_at, -math.inf
        return news

    def dial_began(self) -> None:
        self._next_dial = self.now() + 10 * self.sessions.spread  # or until this handshake ends

    def dial_ended(self) -> None:
        self._next_dial = -math.inf

    def _probe_pause(self) -> float:
        return MAX_BACKOFF + 2 * self.sessions.spread

    def probe(self) -> float:
        """Ask the followers for the leader, and return when to do so again."""
        again = math.inf
        for link in self.sessions.standbys():
            due = link.heard_at + MIN_BACKOFF if link.probed_at < self.began else link.probed_at + self._probe_pause()
            if due <= self.now():
                link.ping()
            else:
                again = min(again, due)
        return again

    def next_address(self) -> tuple[float, Address | None]:
        """Return when to dial next, and which address."""
        named = self._named
        candidates = [named] if named and self._has_priority(named) else self.addresses.values()
        best = min((address for address in candidates if not address.dialing), key=self._due, default=None)
        return max(self._due(best), self._next_dial, self.sessions.return_at) if best else math.inf, best

    def _due(self, address: Address) -> float:
        spared = self.spared(address)
        return max(address.next_at, min((spared.get(route, -math.inf) for route in address.routes), default=-math.inf))

    def _has_priority(self, named: Address) -> bool:
        """In a fleet, a handshake with another follower would only take time from the leader."""
        if not self.sessions.spread or any(link.routes & named.routes for link in self.sessions.standbys()):
            return False
        recent = self.now() - self._named_at < 3 * self._probe_pause()
        trusted = self.now() - self._named_since < 15 * self.sessions.spread  # it may be a broken route
        return recent and (named.dialed_at < self._named_since or named.answered and named.accepts and trusted)

    def spared(self, address: Address) -> dict[str, float]:
        """Return until when an open session makes it pointless to dial each route.

        A sole endpoint is not spared, because it may be a load balancer and the only way to another leader.
        In a fleet, a silent leader spares every address but that of a successor.
        """
        if len(address.routes) < 2 and not any(a.endpoint and a is not address for a in self.addresses.values()):
            return {}
        spread = self.sessions.spread
        spared: dict[str, float] = {}
        for link in self.sessions.open:
            if link.suspect() and not link.retired:
                pause = self.sessions.within_slack(SPARE_TIME + 4 * spread) if spread else SPARE_TIME
                routes = address.routes if spread and link.promoted and address is not self._named else link.routes
                spared |= dict.fromkeys(routes, link.overdue_at() + pause)
        standing_by = {route for link in self.sessions.standbys() for route in link.routes}
        if not self._lacks_route(standing_by):
            until = max(self.began, address.dialed_at) + DEAD_TIMEOUT + refill_pause(spread)
            spared |= dict.fromkeys(standing_by, until)  # by then the address may lead to another node
        return spared

    def _lacks_route(self, standing_by: set[str]) -> bool:
        """Whether the named leader is out of reach. The endpoints may then be load balancers that also lead to it."""
        named = self._named
        if not named or self._named_at - self._named_since < ANNOUNCE_TIMEOUT + 2 * self.sessions.spread:
            return False
        return not named.answered or bool(named.routes & standing_by)
