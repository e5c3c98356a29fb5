"""When to probe a standby session, and when to dial an address (PROTOCOL.md, section 15, "Fleets").

There is one schedule: an address that may lead to a needed leader is dialed after its backoff, and any other waits for
its turn. In a fleet, every pause grows with the spread, so that the load on the nodes does not.
"""

import math
import random
from dataclasses import dataclass, field

from ..errors import Error
from .link import Identity
from .sessions import Sessions

MIN_BACKOFF, MAX_BACKOFF = 0.02, 0.4
SPARE_TIME = 0.4  # for which the address of a silent node is left alone, because the node may just be slow
ANNOUNCE_TIMEOUT = 1.0  # for which followers may name a leader that has not announced itself
RETURN_TIME = 10.0  # for which a fleet that has lost all sessions takes no turns, because its leases come first
RECHECK_AFTER = 30.0  # a node that gave no session, and the addresses of a host name


def jitter(pause: float) -> float:
    return pause * random.uniform(0.5, 1.5)


@dataclass(eq=False)
class Address:
    name: str
    endpoint: bool  # configured, as opposed to learned from a redirect
    routes: set[str] = field(default_factory=set)  # from the latest lookup; see Link.routes
    dialing: bool = False
    answered: bool = False  # a handshake, at any time
    overloaded: bool = False  # the latest handshake was a slow failure
    declined: bool = False  # the latest handshake showed that it gives no standby session
    dialed_at: float = -math.inf
    turn: float = -math.inf  # when it is dialed although that is not urgent; -inf means at once, even in a fleet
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
    """The schedule. A search is running while calls need a leader."""

    def __init__(self, sessions: Sessions, addresses: dict[str, Address]) -> None:
        self.sessions = sessions
        self.addresses = addresses
        self.now = sessions.scheduler.now
        self.running = False
        self.began = self.listen_until = -math.inf  # it listens for an announcement first
        self._named: Address | None = None  # as the leader, by the latest redirects
        self._named_since = self._named_at = -math.inf

    def start(self) -> None:
        self.running, self.began, self._named = True, self.now(), None
        self.listen_until = self.began + 1.5 * self.sessions.spread + jitter(self.sessions.spread)
        for address in self.addresses.values():
            address.tried, address.error, address.seen, address.named = False, None, Identity(), ""
            if address.turn <= self.began or address.routes <= self._covered():  # a session gets time to bring news
                self.draw_turn(address)

    def draw_turn(self, address: Address) -> None:
        start = max(self.now(), self.sessions.return_at + RETURN_TIME)
        address.turn = start + jitter(RECHECK_AFTER if address.declined else 2 + 10 * self.sessions.spread)

    def note_leader(self, address: Address | None) -> bool:
        """Record the leader that a follower names, and report whether it is a new one."""
        news, self._named, self._named_at = address is not self._named, address, self.now()
        if news:
            self._named_since = self._named_at
        return news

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
        """Return when to dial next, and what. In a fleet, all but the named leader wait for a handshake in progress."""
        addresses, spread = self.addresses.values(), self.sessions.spread
        busy = [a.dialed_at + 10 * spread for a in addresses if a.dialing]
        due = {a: self._due(a) if a is self._named or a.turn == -math.inf else max([self._due(a), *busy])
               for a in addresses if not a.dialing}
        best = min(due, key=lambda a: (due[a], a.turn if spread else 0), default=None)
        return due[best] if best else math.inf, best

    def _due(self, address: Address) -> float:
        spared = min(self._spared_until(address, route) for route in address.routes or {""})
        if self.running:
            return max(address.next_at, self.sessions.return_at, min(address.turn, spared))
        if not (self.sessions.subscribed and address.endpoint):
            return math.inf
        if address.name not in address.routes:
            spared = min(spared, address.dialed_at + RECHECK_AFTER)
        return max(address.turn, spared)

    def skipped(self, address: Address) -> set[str]:
        """Return the routes to leave out when the address is dialed now."""
        routes = self._covered()
        if self.running and address.turn <= self.now() and address.routes <= routes:
            return set()
        return {route for route in routes if self._spared_until(address, route) > self.now()}

    def _covered(self) -> set[str]:
        return {route for link in self.sessions.open if not link.retired for route in link.routes}

    def _spared_until(self, address: Address, route: str) -> float:
        """Return until when a route promises nothing that the open sessions will not bring."""
        sessions, named = self.sessions, self._named
        links = [link for link in sessions.open if route in link.routes and not link.retired]
        if not self.running:
            return math.inf if links else -math.inf
        standing_by = {each for link in sessions.standbys() for each in link.routes}
        # In a fleet, a client with a session waits for news on it, and then for the leader that is named.
        waits = sessions.spread and address is not named and not all(link.retired for link in sessions.open)
        if len(address.routes) < 2 and not any(a.endpoint and a is not address for a in self.addresses.values()):
            return -math.inf  # it may be a load balancer, and the only way to another leader
        if waits and named and named.answered and named.overloaded:
            return math.inf
        if route in standing_by and not self._lacks_route(standing_by):
            return math.inf
        if silent := next((link for link in links if link.suspect()), None):
            return silent.overdue_at() + sessions.within_slack(SPARE_TIME + 4 * sessions.spread)
        if waits:  # not for long, because that node may be cut off
            return max(self.began, self._named_since) + sessions.within_slack(self._probe_pause())
        return -math.inf

    def _lacks_route(self, standing_by: set[str]) -> bool:
        """Whether the named leader is out of reach. The endpoints may then be load balancers that also lead to it."""
        named = self._named
        if not named or self._named_at - self._named_since < ANNOUNCE_TIMEOUT + 2 * self.sessions.spread:
            return False
        return not named.answered or bool(named.routes & standing_by)
