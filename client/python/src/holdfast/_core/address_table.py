"""What each address has presented, for the identity checks and for explaining why there is no leader."""

from collections.abc import Iterator
from dataclasses import dataclass

from ..errors import Error, Refused, Unavailable, WrongCluster
from .discovery import Finder, Target
from .session import Identity, Rejected, Unreachable, WrongPort


@dataclass
class Referral:
    """What the latest redirect to a name implies."""

    cluster: Identity | None = None  # of the node that redirected


@dataclass
class Record:
    target: Target
    endpoint: bool
    referral: Referral  # shared by all addresses of the name
    member: bool = False  # as in Address
    uncontradicted: int = 0  # the latest new cluster ID here that DNS has had its time to contradict

    # The rest is about the latest handshake or probe in this search.
    tried: bool = False
    seen: Identity = Identity()  # endpoints only
    error: Error | None = None

    def note(self, peer: Identity, error: Error | None) -> None:
        self.tried = True
        self.error = error
        if self.endpoint:
            self.seen = peer


class AddressTable:
    """One record for each address of a Finder."""

    def __init__(self, finder: Finder) -> None:
        self._finder = finder
        self.by_target: dict[Target, Record] = {}
        self.sync()

    def __iter__(self) -> Iterator[Record]:
        return iter(self.by_target.values())

    def sync(self) -> None:
        """Follow an event that may have added or removed addresses."""
        old = self.by_target
        self.by_target = {}
        for address in self._finder.addresses:
            target = address.target
            # The referral of a former address stays empty, so only the accepted cluster ID is trusted there.
            shares_referral = target.position > 0 and not target.former
            referral = self.by_target[Target(target.name)].referral if shares_referral else Referral()

            record = old.get(target) or Record(target, address.endpoint, referral)
            record.member = address.member
            self.by_target[target] = record

    def _without_members(self) -> list[Record]:
        """Members need not be reachable from here, so their failures neither cause an error nor hide one."""
        return [record for record in self if not record.member]

    def begin_search(self) -> None:
        for record in self:
            record.tried = False
            record.seen = Identity()
            record.error = None

    def misconfigured(self, reached_leader: bool) -> bool:
        """Report whether every name has given an answer that another attempt will not change."""
        final: tuple[type[Error], ...] = (Refused, Rejected)
        if not reached_leader:
            # Afterwards, an HTTP reply may be a proxy's report of an outage, and another cluster a stale address.
            final += (WrongPort, WrongCluster)

        records = self._without_members()
        refusing = {record.target.name for record in records if isinstance(record.error, final)}
        every_name_refuses = all(record.target.name in refusing for record in records)
        # Some addresses of a name may have no node, as with the IPv6 address of localhost.
        every_address_failed = all(isinstance(record.error, (*final, Unreachable)) for record in records)
        return every_name_refuses and every_address_failed

    def why_no_leader(self, reached_leader: bool) -> Error:
        failed = [record for record in self._without_members() if record.error]
        distinct_answers = dict.fromkeys(f"{record.target.name}: {record.error}" for record in failed)
        detail = "; ".join(distinct_answers) or "no node has answered"
        if any(isinstance(record.error, WrongCluster) for record in failed):
            return WrongCluster(detail)

        # Each node has its own access rules and release, so the refusal of one does not speak for the cluster.
        refusals = [record.error for record in failed if isinstance(record.error, Refused)]
        if refusals and self.misconfigured(reached_leader):
            return type(refusals[0])(detail, refusals[0].code)
        return Unavailable(f"no leader reachable: {detail}")
