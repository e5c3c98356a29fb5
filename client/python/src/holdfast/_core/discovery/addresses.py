"""The addresses that may lead to the leader, and how the open sessions relate to them."""

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

# About as long as the followers take to replace a silent leader. It is the longest backoff, the time between probes,
# and the time that an open session gets to bring news.
INTERVAL = 0.4
# A silent session gets this many round trips if that is longer, or handshakes would sustain an overload.
SPARE_ROUND_TRIPS = 8
MAX_HINTS = 8  # names from redirects, besides the endpoints
MAX_MEMBERS = 9  # the most voters that a cluster can have

IP = tuple[int, Any]  # the address family, and the socket address with its port


class Target(NamedTuple):
    """One address of a name. It is given by position, because the name is resolved again for every connection."""

    name: str
    position: int = 0
    former: bool = False  # an address that the name had before DNS said that it does not exist; dialed without a lookup


@dataclass(frozen=True)
class Session:
    """An open session that the client intends to keep."""

    target: Target
    node: int  # the process at the other end
    standby: bool = False  # the node does not lead, and will announce the next leader
    pinged: bool = False  # a ping or probe is unanswered
    silent_since: float | None = None  # set while a reply is overdue
    round_trip: float = 0.0

    def stands_by(self) -> bool:
        return self.standby and self.silent_since is None

    def serves(self) -> bool:
        return not self.standby and self.silent_since is None


@dataclass(eq=False)
class Address:
    """What is known about a target. Only the Finder changes it."""

    target: Target
    endpoint: bool  # configured, and never evicted
    member: bool = False  # a former address, or one from a leader's list of voters to which only members redirect
    ip: IP | None = None  # as of the latest lookup
    node: int = 0  # the process that last answered here
    dialing: bool = False
    moved: bool = False  # see Finder.set_moved
    failures: int = 0  # since a leader last served a call
    retry_at: float = -math.inf  # the end of the backoff
    most_ips: int = 1  # at position 0: the most addresses that the name has had
    not_found: bool = False  # since the latest answer, DNS has said that the name does not exist

    def leads_to(self, session: Session) -> bool:
        """Report whether the session is with the node that last answered here."""
        return session.node == self.node

    def spared_until(self, sessions: list[Session]) -> float:
        """Return until when a handshake would bring nothing that the open sessions will not.

        If a silent node is merely slow, a new connection from each of its clients would make it slower.
        """
        until = -math.inf
        for session in filter(self.leads_to, sessions):
            if session.silent_since is None:
                return math.inf
            until = max(until, session.silent_since + max(INTERVAL, SPARE_ROUND_TRIPS * session.round_trip))
        return until


class AddressBook:
    """The endpoints, the leaders that nodes have named, and the other voters."""

    def __init__(self, endpoints: Iterable[str]) -> None:
        self._all = {Target(name): Address(Target(name), endpoint=True) for name in endpoints}

    def __iter__(self) -> Iterator[Address]:
        return iter(self._all.values())

    def find(self, target: Target) -> Address | None:
        return self._all.get(target)

    def firsts(self) -> list[Address]:
        """Return the first address of each endpoint and hint."""
        return [address for address in self if address.target.position == 0 and not address.member]

    def of_name(self, name: str) -> list[Address]:
        """Return the name's own addresses in order, without its former ones."""
        return [address for address in self if address.target.name == name and not address.target.former]

    def add_hint(self, name: str) -> None:
        """Add a name from a redirect. If the book is full, it replaces the hint that has failed most often."""
        known = self.find(Target(name))
        if known and not known.member:
            return

        hints = [first for first in self.firsts() if not first.endpoint]
        if len(hints) >= MAX_HINTS:
            idle = [hint for hint in hints if not hint.dialing]
            if not idle:
                return
            worst = max(idle, key=lambda hint: hint.failures)
            self.truncate(worst.target.name, 0)

        self._all.setdefault(Target(name), Address(Target(name), endpoint=False))
        for address in self.of_name(name):
            address.member = False

    def set_members(self, names: list[str]) -> None:
        """Replace the addresses that are known only as those of voters."""
        for name in self._member_names().difference(names):
            self.truncate(name, 0)

        for name in names[:MAX_MEMBERS]:
            self.add_member(name)

    def add_member(self, name: str) -> None:
        if len(self._member_names()) < MAX_MEMBERS:
            self._all.setdefault(Target(name), Address(Target(name), endpoint=False, member=True))

    def _member_names(self) -> set[str]:
        return {address.target.name for address in self if address.member and not address.target.former}

    def truncate(self, name: str, count: int) -> None:
        """Delete all but the first count addresses of a name, and its former addresses."""
        for target in list(self._all):
            if target.name == name and (target.former or target.position >= count):
                del self._all[target]

    def add_former(self, address: Address) -> None:
        target = address.target._replace(former=True)
        self._all.setdefault(target, Address(target, endpoint=False, member=True, ip=address.ip, node=address.node))

    def set_ips(self, name: str, ips: list[IP]) -> bool:
        """Give a known name one address for each IP, and report whether it has more than before."""
        first = self.find(Target(name))
        if not first or not ips:
            return False

        first.most_ips = max(first.most_ips, len(ips))
        grown = Target(name, len(ips) - 1) not in self._all
        # An IP keeps its node when it moves to another position, or turns up under another name.
        nodes = {address.ip: address.node for address in self if address.node}
        self.truncate(name, len(ips))
        for position, ip in enumerate(ips):
            target = Target(name, position)
            address = self._all.setdefault(target, Address(target, first.endpoint, first.member))
            address.not_found = False
            if address.ip != ip:
                address.ip = ip
                address.node = nodes.get(ip, 0)
        return grown

    def has_shrunk(self, first: Address) -> bool:
        """Report whether the name whose first address is given has fewer addresses than it once had."""
        return Target(first.target.name, first.most_ips - 1) not in self._all

    def is_only_way_in(self, address: Address) -> bool:
        """Report whether address is an endpoint, and any other endpoint has led to the same node."""
        others = (other for other in self if other.endpoint and other is not address)
        return address.endpoint and all(address.node != 0 and other.node == address.node for other in others)
