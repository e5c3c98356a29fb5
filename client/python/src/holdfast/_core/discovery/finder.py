"""When to dial, probe and resolve."""

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from .addresses import INTERVAL, IP, Address, AddressBook, Session, Target

# The backoff of an address doubles from FIRST_BACKOFF to ELECTION_BACKOFF. An election takes well under a second, but
# several may follow one another, so it rises to INTERVAL only after ELECTION_TIME.
FIRST_BACKOFF = 0.02
ELECTION_BACKOFF = 0.1
ELECTION_TIME = 2.0
# Outside a search, the pause between refills doubles from FIRST_REFILL to LAST_REFILL.
FIRST_REFILL = 2.0
LAST_REFILL = 60.0
# How long a search relies on the endpoints alone, besides two spreads. By then an ordinary election has ended and its
# winner has announced itself, so such a leader change costs no connections to the other voters.
MEMBER_DELAY = 1.0
# How long a former address waits instead, unless its node has a standby session. That gives the endpoints a
# head start, and still leaves time to renew the shortest lease.
FORMER_DELAY = 0.1
MAX_SPREAD = 2.0  # limits how much a node can slow the client down


@dataclass
class Status:
    """The client's state at the time of a plan."""

    sessions: list[Session]
    urgent: bool  # false if every call has been waiting for a key for a while, or is a renewal that tolerates a delay
    deadline: float = math.inf  # the earliest time by which a call must be sent


@dataclass
class Plan:
    """What the client must do now."""

    dial: list[Target] = field(default_factory=list)  # start a handshake with each, and call dial_ended after it
    probe: list[int] = field(default_factory=list)  # indexes into Status.sessions
    resolve: list[str] = field(default_factory=list)  # look up each name, and call resolved if that succeeds
    wake_at: float = math.inf  # ask for the next plan then, or after the next event

    def is_due(self, at: float, now: float) -> bool:
        """Report whether the time has come, and otherwise ask to be woken then."""
        if at > now:
            self.wake_at = min(self.wake_at, at)
        return at <= now


@dataclass
class _Search:
    """The state that lasts for as long as calls need a leader."""

    began: float
    listen_until: float  # a new leader has announced itself by then
    probe_at: dict[int, float] = field(default_factory=dict)  # by node, once it has answered
    leader: str = ""  # the address that was last named
    first_named: float = -math.inf
    last_named: float = -math.inf


class Finder:
    """Times are seconds on any monotonic clock, and random returns a number from 0 to 1."""

    def __init__(self, endpoints: Iterable[str], random: Callable[[], float]) -> None:
        self.addresses = AddressBook(endpoints)
        self.spread = 0.0  # how long the leader takes to tell all of its clients something; 0 unless there are hundreds
        self._random = random
        self._search: _Search | None = None
        # When the first search since the last working session with a leader began. A search ends with its last call,
        # so calls with short deadlines would otherwise never reach the members.
        self._lost_at = math.inf
        self._subscribed = False  # a leader has sent a view, so the cluster offers standby sessions
        self._refill_at = math.inf
        self._refill_pause = FIRST_REFILL

    @property
    def searching(self) -> bool:
        return self._search is not None

    @property
    def dialing(self) -> bool:
        """Whether a dial that a plan asked for has yet to end."""
        return any(address.dialing for address in self.addresses)

    def is_endpoint(self, target: Target) -> bool:
        address = self.addresses.find(target)
        return address is not None and address.endpoint

    def is_member(self, target: Target) -> bool:
        if target.former:  # even after a fresh answer has deleted it, because a session there may still be open
            return True
        address = self.addresses.find(target)
        return address is not None and address.member

    def last_known(self, name: str) -> list[IP]:
        """Return the addresses that stand in for a slow or failed lookup."""
        return [address.ip for address in self.addresses.of_name(name) if address.ip and not address.not_found]

    def begin_search(self, now: float) -> None:
        """Calls need a leader, and no session can take them."""
        if not self._search:
            self._lost_at = min(self._lost_at, now)
            listen_until = now + self._between(2 * self.spread, 3 * self.spread)
            self._search = _Search(now, listen_until)
            self._schedule_refill(FIRST_REFILL, now)

    def end_search(self, now: float) -> None:
        """A session takes calls again, or none is left waiting."""
        if self._search:
            self._search = None
            self._schedule_refill(FIRST_REFILL, now)

    def resolved(self, name: str, ips: list[IP], now: float) -> None:
        """A lookup has found these sorted addresses."""
        grown = self.addresses.set_ips(name, ips)
        if grown:
            self._schedule_refill(FIRST_REFILL, now)

    def not_found(self, name: str, keep_former: bool) -> None:
        """DNS has said that the name does not exist, so its last known addresses may have been reused or retired.

        With keep_former, they are member addresses until the next answer.
        """
        for address in self.addresses.of_name(name):
            address.not_found = True
            if keep_former and address.ip:
                self.addresses.add_former(address)

    def forget(self, name: str) -> None:
        """The name was given by a node of another cluster."""
        self.addresses.truncate(name, 0)

    def dial_ended(self, target: Target, node: int) -> None:
        """A handshake has ended. node is 0 unless a node identified itself."""
        address = self.addresses.find(target)
        if address:
            address.dialing = False
            address.node = node or address.node

    def set_moved(self, target: Target, moved: bool) -> None:
        """Whether the latest handshake shows that an endpoint has been moved to another cluster.

        No member is dialed while that holds for any endpoint, or until a leader lists the members again.
        """
        address = self.addresses.find(target)
        if address:
            address.moved = moved

    def failed(self, target: Target, now: float) -> None:
        """A handshake of a search has found no leader, a session has broken, or the leader has redirected a request."""
        address = self.addresses.find(target)
        search = self._search
        if not address:
            return

        pause = min(FIRST_BACKOFF * 2 ** min(address.failures, 10), ELECTION_BACKOFF)
        # A newly named leader restarts the time, because a load balancer may take several attempts to reach it.
        long_search = search and now - max(search.began, search.first_named) >= ELECTION_TIME
        if long_search or address.member:
            pause = INTERVAL
        address.failures += 1
        address.retry_at = now + self._between(pause / 2, pause)

    def served(self) -> None:
        """A leader has answered its first call. A pong would not do, because it may still redirect every request."""
        for address in self.addresses:
            address.failures = 0
            address.retry_at = -math.inf

    def session_ended(self, now: float) -> None:
        self._schedule_refill(FIRST_REFILL, now)

    def leader_view(self, spread: float) -> None:
        self._subscribed = True
        self.spread = min(spread, MAX_SPREAD)

    def members(self, names: list[str]) -> None:
        """A leader's list of voters has these valid addresses."""
        self.addresses.set_members(names)
        for address in self.addresses:
            address.moved = False

    def member_named(self, name: str) -> None:
        """A node at a former address has named this leader, which a stale or missing list of voters may lack."""
        self.addresses.add_member(name)

    def follower_view(self, node: int, announced: bool, now: float) -> None:
        """A standby session has had a view, perhaps its first. announced is false if that answers a probe."""
        search = self._search
        if search:
            search.probe_at[node] = now + INTERVAL
            if announced:  # the leader's own announcement comes first, so the client has no session with it
                search.listen_until = now

    def leader_named(self, name: str, now: float) -> None:
        """A redirect or a follower's view has given this valid address."""
        self.addresses.add_hint(name)
        search = self._search
        if not search:
            return

        search.last_named = now
        if name == search.leader:
            return
        search.leader = name
        search.first_named = now
        for address in self.addresses:
            if address.target.name == name:  # some pause remains, or two nodes that name each other would cause a storm
                address.retry_at = min(address.retry_at, now + FIRST_BACKOFF)

    def plan(self, status: Status, now: float) -> Plan:
        """Return what is due, and consider its dials and lookups started."""
        # While the leader's session is at a member address, the endpoints still count as lost. So the next search
        # dials the members at once, and the refills keep their pace, to notice soon if an endpoint has been moved.
        serving = [session for session in status.sessions if session.serves()]
        at_member = any(self.is_member(session.target) for session in serving)
        if serving and not at_member and not self._search:
            self._lost_at = math.inf

        listens_until = self._listens_until(status)
        if now < listens_until:
            return Plan(wake_at=listens_until)

        plan = Plan()
        refill = now >= self._refill_at
        if refill:
            plan.resolve = self._stale_names()
            keeps_pace = self._search or at_member
            pause = FIRST_REFILL if keeps_pace else min(2 * self._refill_pause, LAST_REFILL)
            self._schedule_refill(pause, now)
        plan.wake_at = self._refill_at

        for address in self.addresses:
            if not address.dialing and plan.is_due(self._dial_at(address, status.sessions, refill), now):
                address.dialing = True
                plan.dial.append(address.target)
        for index, session in enumerate(status.sessions):
            if plan.is_due(self._probe_at(session), now):
                plan.probe.append(index)
        return plan

    def _listens_until(self, status: Status) -> float:
        """Return until when to wait for an announcement, because probes from a whole fleet would delay the election.

        None comes if only this client has lost its session, so each call keeps two thirds of its time.
        """
        search = self._search
        has_standby = any(session.stands_by() for session in status.sessions)
        if not search or status.urgent or not has_standby:
            return -math.inf
        return min(search.listen_until, search.began + (status.deadline - search.began) / 3)

    def _probe_at(self, session: Session) -> float:
        if not self._search or not session.stands_by() or session.pinged:
            return math.inf
        if session.node in self._search.probe_at:
            return self._search.probe_at[session.node]
        address = self.addresses.find(session.target)
        return address.retry_at if address else -math.inf  # it may be a leader that has just redirected a request

    def _dial_at(self, address: Address, sessions: list[Session], refill: bool) -> float:
        if not self._search:
            # A session at a member address does not count, because the endpoint may lead to another cluster by now.
            connected = any(address.leads_to(each) and not self.is_member(each.target) for each in sessions)
            missing = self._subscribed and address.endpoint and not connected
            return -math.inf if refill and missing else math.inf

        if address.member:
            if any(other.moved for other in self.addresses):
                return math.inf
            delayed_until = self._lost_at + MEMBER_DELAY + 2 * self.spread
            spared_until = address.spared_until(sessions)
            if address.target.former and spared_until == math.inf:
                spared_until = -math.inf  # it may be a load balancer's, and the only route to the next leader
            elif address.target.former:
                delayed_until = self._lost_at + FORMER_DELAY
            return max(address.retry_at, spared_until, delayed_until)

        # A load balancer can lead to the leader although it has led to another node before. There are two signs of
        # one, and the refills cover a load balancer that shows neither.
        lacks_route = self._lacks_route_to_leader(self._search, address, sessions)
        if self.addresses.is_only_way_in(address) or lacks_route or refill:
            return address.retry_at
        return max(address.retry_at, address.spared_until(sessions))

    def _lacks_route_to_leader(self, search: _Search, address: Address, sessions: list[Session]) -> bool:
        """Report whether the named leader can only be reached through another address, such as this one."""
        named = self.addresses.find(Target(search.leader))
        if not named:
            return False

        unproven = not named.endpoint and named.node == 0
        if search.last_named < search.first_named + INTERVAL:
            # The leader may be dead, or about to announce itself. Only a client that had to dial anyway goes on.
            return unproven and named.failures > 0 and address.failures > 0
        leads_to_follower = named.spared_until(sessions) == math.inf
        return unproven or leads_to_follower

    def _schedule_refill(self, pause: float, now: float) -> None:
        mean = pause + 10 * self.spread  # which limits a restarted node to a few hundred handshakes a second
        self._refill_pause = pause
        self._refill_at = now + self._between(mean / 2, mean * 3 / 2)

    def _stale_names(self) -> list[str]:
        """A name that has lost an address regains it when the node returns. Others change rarely."""
        slowest = self._refill_pause == LAST_REFILL
        return [first.target.name for first in self.addresses.firsts() if slowest or self.addresses.has_shrunk(first)]

    def _between(self, low: float, high: float) -> float:
        return low + self._random() * (high - low)
