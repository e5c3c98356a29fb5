"""Carries out the plans of discovery, and accepts the leader's cluster (PROTOCOL.md, sections 15 and 20)."""

import math
import random
from collections.abc import Callable
from contextlib import suppress
from logging import DEBUG, WARNING

from ..errors import Error, Unavailable, WrongCluster
from . import options, wire
from .discovery import INTERVAL, Finder, Session, Status, Target
from .handshake import Handshake
from .link import Identity, Link, Network
from .records import Record, Records
from .resolver import Resolver
from .scheduler import Scheduler, Steps, Task
from .sessions import Sessions

AGREEMENT_TIMEOUT = 0.2  # for the other endpoints to present their ID before the first one is accepted


class Connector:
    def __init__(self, config: options.Config, scheduler: Scheduler, network: Network,
                 on_renamed: Callable[[str], object]) -> None:
        self.config = config
        self.scheduler = scheduler
        self.finder = Finder(config.endpoints, random.random)
        self.sessions = Sessions(scheduler, network, self)
        self._records = Records(self.finder)
        self._resolver = Resolver(self.sessions, self.finder, self._lookup_ended)
        self._on_renamed = on_renamed
        self._searches = 0
        self._urgent, self._deadline = False, math.inf  # over all calls that have waited for this search
        self._task = scheduler.start(Task(self._run(), daemon=True))

    def search(self, urgent: bool, deadline: float = math.inf) -> None:
        """Look for a leader while one is needed."""
        if not self.finder.searching:
            self.finder.begin_search(self.scheduler.now())
            self._records.begin_search()
            self._searches += 1
        elif self._urgent or (not urgent and deadline >= self._deadline):
            return
        self._urgent, self._deadline = urgent, deadline
        self.replan()

    def failure(self) -> Error:
        """Explain why there is no leader."""
        return self._records.failure(self.sessions.latest is not None)

    def replan(self) -> None:
        self.scheduler.wake(self._task)

    def promoted(self, leader: Link) -> None:
        self.finder.end_search(self.scheduler.now())
        for record in self._records:
            record.referral.allow_v1 &= leader.peer.oldest < 2  # any upgrade is over
            if record.target == leader.target:
                record.error = None
        self.replan()

    def viewed(self, link: Link, reply: wire.Reply) -> None:
        if link.moved is not None:
            if reply.op == "M":
                self.finder.failed(link.target, self.scheduler.now())
            else:
                self.finder.follower_view(link.term.node, reply.owner == wire.STANDBY_OWNER, self.scheduler.now())
            if record := self._records.by_target.get(link.target):
                record.note(link.peer, _not_leader(link))
            self._follow(link)
        self.replan()

    def record_members(self, link: Link) -> None:
        """Note the voters that the node of a session has listed, and trust each as if it had redirected there."""
        accepted = link.peer.id != 0 and link.peer.id == self.sessions.cluster.id
        if link.members is None or not accepted:
            return
        names: list[str] = []
        for name in link.members.split():
            with suppress(ValueError):
                names.append(options.endpoint(name))

        self.finder.members(names)
        self._records.sync()
        for record in self._records:
            if record.member and not record.target.former:
                record.referral.cluster = link.peer
                record.referral.allow_v1 = link.peer.oldest == 1
        self.replan()

    def ended(self, link: Link) -> None:
        self.finder.session_ended(self.scheduler.now())
        if link.broken:
            self.finder.failed(link.target, self.scheduler.now())
        self.replan()

    def _run(self) -> Steps[None]:
        while not self.sessions.closed:
            now = self.scheduler.now()
            if not self.sessions.needs_leader():
                self.finder.end_search(now)
            links = [link for link in self.sessions.open if not link.retired]
            plan = self.finder.plan(Status(list(map(_describe, links)), self._urgent, self._deadline), now)
            for target in plan.dial:
                self.scheduler.start(Task(self._dial(self._records.by_target[target]), daemon=True))
            for name in plan.resolve:
                self._resolver.start_lookup(name)
            for index in plan.probe:
                links[index].ping()
            yield plan.wake_at

    def _lookup_ended(self) -> None:
        self._records.sync()
        self.replan()

    def _dial(self, record: Record) -> Steps[None]:
        """Perform one handshake of a plan. A search may begin or end meanwhile."""
        target, link = record.target, None
        try:
            ip = yield from self._resolver.resolve(target)
            if ip:
                link = yield from Handshake(self.config, self.sessions, record, ip).run()
                self._leave_members(link)
                record.note(link.peer, record.error)
                yield from self._use(record, link)
        except Error as error:
            if str(error) != str(record.error):
                self.scheduler.log(DEBUG, "no leader at %s: %s", target.name, str(error))
            record.note(link.peer if link else Identity(), error)
            self._fail_if_hopeless()
        finally:
            if link is None:
                self.finder.set_moved(target, False)
            self.finder.dial_ended(target, link.term.node if link else 0)
            if self.finder.searching:
                self.finder.failed(target, self.scheduler.now())
            self.replan()

    def _fail_if_hopeless(self) -> None:
        if self.finder.searching and self._records.hopeless(self.sessions.latest is not None):
            for task in self.sessions.waiters:
                self.sessions.waiters[task] = self.failure()
                self.scheduler.wake(task)

    def _leave_members(self, link: Link) -> None:
        """Give up the sessions at member addresses if an endpoint leads to the same leader, or to another cluster.

        A client that stayed there after a load balancer was moved would take keys from one cluster while new processes
        take them from the other.
        """
        if not self.finder.is_endpoint(link.target):
            return
        at_members = [each for each in self.sessions.open if self.finder.is_member(each.target)]
        at_endpoint = any(self.finder.is_endpoint(each.target) for each in self.sessions.open)

        moved = self.sessions.cluster.id != 0 and self._is_new(link.peer) and not at_endpoint
        self.finder.set_moved(link.target, moved)
        if moved:
            for each in at_members:  # retiring would leave the acquires in the queues of the previous cluster
                each.close(Unavailable(f"the endpoint {link.address} belongs to {link.peer}"))
            return

        for each in at_members:
            if link.moved is None and each.term.node == link.term.node:
                each.retire()

    def _use(self, record: Record, link: Link) -> Steps[None]:
        """Make a session of a connection that has completed the handshake. Raise unless the node leads."""
        search = self._searches  # the next search forgets the endpoints' IDs
        if link.moved is None:
            yield from self._await_endpoints(link.peer)
        if link.moved is not None:
            if record.member:
                link.close(Unavailable("a member gets no standby session"))
            else:
                self.sessions.keep(link)
            if link in self.sessions.open:  # otherwise probe: only that tells a follower of stranded clients
                self.finder.follower_view(link.term.node, False, self.scheduler.now())
            record.named = link.moved
            self._follow(link)
            raise _not_leader(link)
        if not self.finder.searching or search != self._searches:
            self.sessions.keep(link)
            return
        try:
            self._admit(link)
        except Error as error:
            link.close(error)
            raise
        self.sessions.adopt(link)

    def _follow(self, link: Link) -> None:
        """Learn the leader's address from a redirect on link, and record what to expect there."""
        if not link.moved:
            return
        try:
            name = options.endpoint(link.moved)
        except ValueError as error:
            self.scheduler.log(WARNING, "%s redirected to an invalid address: %s", link.address, error)
            return
        if self.finder.is_member(link.target) and self.finder.is_member(Target(name)):
            return  # the leader's address remains a member address, for _leave_members
        source = self._records.by_target.get(link.target)  # first, because the new name may evict it
        self.finder.leader_named(name, self.scheduler.now())
        self._records.sync()
        named = self._records.by_target.get(Target(name))
        if not named or name == link.address:
            return
        if link.peer.oldest:
            named.referral.cluster, named.referral.allow_v1 = link.peer, link.peer.oldest == 1
        else:
            named.referral.cluster = source.referral.cluster if source and not source.endpoint else Identity()
            named.referral.allow_v1 = not self.config.cluster_name

    def _is_new(self, peer: Identity) -> bool:
        return peer.id not in (0, self.sessions.cluster.id)

    def _is_downgrade(self, peer: Identity) -> bool:
        return not peer.oldest and self.sessions.latest is not None and self.sessions.latest.peer.oldest > 1

    def _await_endpoints(self, peer: Identity) -> Steps[None]:
        if self._is_new(peer) or self._is_downgrade(peer):
            now, replaces = self.scheduler.now, self._is_new(peer) and self.sessions.cluster.id
            until = now() + (INTERVAL + self.config.connect_timeout if replaces else AGREEMENT_TIMEOUT)
            while self.finder.searching and now() < until and any(r.endpoint and not r.tried for r in self._records):
                yield now() + 0.002

    def _admit(self, link: Link) -> None:
        """Raise unless the endpoints agree with the identity of this leader."""
        peer, known = link.peer, self.sessions.cluster
        if link.error:
            raise link.error
        seen = [record for record in self._records if record.seen.id]
        if self._is_downgrade(peer) and seen and all(record.seen.oldest > 1 for record in seen):
            raise WrongCluster(f"the node has only protocol version 1, but {seen[0].seen} has no such member")
        if self._is_new(peer):
            for standby in self.sessions.standbys():
                if standby.peer.id != peer.id:  # its address may lead to the new cluster by now
                    standby.retire()
            for other in seen:
                if other.seen.id != peer.id:
                    raise WrongCluster(f"the node belongs to {peer}, but {other.target.name} belongs to {other.seen}; "
                                       "list the nodes of one cluster only")
            if known.id:
                if not seen:
                    raise WrongCluster(f"the node belongs to {peer}, but the endpoints belonged to {known}")
                self._replace_cluster(known, link)
            self.sessions.cluster = peer

    def _replace_cluster(self, known: Identity, leader: Link) -> None:
        reason = f"the endpoints now belong to {leader.peer}, which has replaced {known}"
        self.scheduler.log(WARNING, "%s", reason)
        if leader.peer.name != known.name:  # otherwise it may have been recovered, and the next renewal tells
            self._on_renamed(reason)
        self.sessions.close_all(Unavailable(reason), but=leader)
        for record in self._records:
            learned_from_node = not record.endpoint and not record.target.former
            if learned_from_node and record.referral.cluster.id != leader.peer.id:
                self.finder.forget(record.target.name)
        self._records.sync()


def _describe(link: Link) -> Session:
    return Session(link.target, link.term.node, standby=not link.promoted, pinged=link.pinged_at is not None,
                   silent_since=link.suspect_at() if link.suspect() else None, round_trip=link.round_trip)


def _not_leader(link: Link) -> Unavailable:
    return Unavailable(f"not the leader, which is {link.moved!r}" if link.moved else "knows no leader")
