"""Carries out the plans of discovery, and accepts the leader's cluster (PROTOCOL.md, sections 15 and 20)."""

import math
import random
from collections.abc import Callable
from contextlib import suppress
from logging import DEBUG, WARNING

from ..errors import Error, Unavailable, WrongCluster
from . import discovery, options, wire
from .address_table import Record, AddressTable
from .discovery import INTERVAL, Finder, Status, Target
from .handshake import Handshake
from .resolver import Resolver
from .scheduler import Scheduler, Steps, Task
from .session import Identity, Network, Session
from .sessions import Sessions

AGREEMENT_TIMEOUT = 0.2  # for the other endpoints to present their ID before the first one is accepted
AGREEMENT_POLL = 0.002


class Connector:
    def __init__(self, config: options.Config, scheduler: Scheduler, network: Network,
                 on_renamed: Callable[[str], object]) -> None:
        self.config = config
        self.scheduler = scheduler
        self.finder = Finder(config.endpoints, random.random)
        self.sessions = Sessions(scheduler, network, self)
        self._addresses = AddressTable(self.finder)
        self._resolver = Resolver(self.sessions, self.finder, self._lookup_ended)
        self._on_renamed = on_renamed
        self._searches = 0
        self._outlasts_until = -math.inf  # until then, this search may go on without calls
        self._urgent = False  # some call that has waited for this search is in a hurry
        self._deadline = math.inf  # otherwise, the earliest deadline of those calls
        self._task = scheduler.start(Task(self._run(), daemon=True))

    def search(self, urgent: bool, deadline: float = math.inf) -> None:
        """Look for a leader while one is needed."""
        if not self.finder.searching:
            self.finder.begin_search(self.scheduler.now())
            self._addresses.begin_search()
            self._searches += 1
            self._outlasts_until = self.scheduler.now() + INTERVAL + self.config.connect_timeout
        else:
            more_pressing = urgent or deadline < self._deadline
            if self._urgent or not more_pressing:
                return

        self._urgent = urgent
        self._deadline = deadline
        self.replan()

    def why_no_leader(self) -> Error:
        return self._addresses.why_no_leader(reached_leader=self.sessions.latest is not None)

    def replan(self) -> None:
        self.scheduler.wake(self._task)

    def promoted(self, leader: Session) -> None:
        self.finder.end_search(self.scheduler.now())
        record = self._addresses.by_target.get(leader.target)
        if record:
            record.error = None
        self.replan()

    def viewed(self, session: Session, reply: wire.View | wire.Moved) -> None:
        if not session.leads:
            now = self.scheduler.now()
            if isinstance(reply, wire.Moved):
                self.finder.failed(session.target, now)
            else:
                announced = reply.owner == wire.STANDBY_OWNER  # otherwise the view answers a probe
                self.finder.follower_view(session.term.node, announced, now)

            record = self._addresses.by_target.get(session.target)
            if record:
                record.note(session.peer, _not_leader(session))
            self._record_redirect(session)
        self.replan()

    def record_members(self, session: Session) -> None:
        """Note the voters that the node of a session has listed, and trust each as if it had redirected there."""
        accepted = session.peer.id != 0 and session.peer.id == self.sessions.cluster.id
        if session.members is None or not accepted:
            return
        names: list[str] = []
        for name in session.members.split():
            with suppress(ValueError):
                names.append(options.endpoint(name))

        self.finder.members(names)
        self._addresses.sync()
        for record in self._addresses:
            if record.member and not record.target.former:
                record.referral.cluster = session.peer
        self.replan()

    def ended(self, session: Session) -> None:
        self.finder.session_ended(self.scheduler.now())
        if session.broken:
            self.finder.failed(session.target, self.scheduler.now())
        self.replan()

    def _run(self) -> Steps[None]:
        while not self.sessions.closed:
            now = self.scheduler.now()
            outlasts_calls = self._outlasts_calls(now)
            if not self.sessions.needs_leader() and not outlasts_calls:
                self.finder.end_search(now)

            kept = [session for session in self.sessions.open if not session.draining]
            status = Status([_describe(session) for session in kept], self._urgent, self._deadline)
            plan = self.finder.plan(status, now)

            for target in plan.dial:
                record = self._addresses.by_target[target]
                self.scheduler.start(Task(self._dial(record), daemon=True))
            for name in plan.resolve:
                self._resolver.start_lookup(name)
            for index in plan.probe:
                kept[index].ping()
            yield min(plan.wake_at, self._outlasts_until) if outlasts_calls else plan.wake_at

    def _outlasts_calls(self, now: float) -> bool:
        """Report whether the search goes on even if no call waits.

        A client whose calls all wait less than connecting takes would otherwise discard every leader that it finds.
        That applies only until the first leader, because a later search could move an idle client to another cluster.
        """
        reached_leader = self.sessions.latest is not None
        # A dial includes its lookup, and a leader's wait for the other endpoints.
        return not reached_leader and self.finder.dialing and now < self._outlasts_until

    def _end_search_with_calls(self) -> None:
        self._outlasts_until = -math.inf

    def _lookup_ended(self) -> None:
        self._addresses.sync()
        self.replan()

    def _dial(self, record: Record) -> Steps[None]:
        """Perform one handshake of a plan. A search may begin or end meanwhile."""
        target = record.target
        session = None

        try:
            session = yield from self._connect(record)
            if session:
                self._leave_members(session)
                record.note(session.peer, record.error)
                yield from self._use(record, session)
        except Error as error:
            if str(error) != str(record.error):  # a search repeats the same failure many times
                self.scheduler.log(DEBUG, "no leader at %s: %s", target.name, str(error))
            record.note(session.peer if session else Identity(), error)
            self._fail_if_misconfigured()
        finally:
            if session is None:
                self.finder.set_moved(target, False)
            self.finder.dial_ended(target, session.term.node if session else 0)
            if self.finder.searching:  # a leader would have ended the search
                self.finder.failed(target, self.scheduler.now())
            self.replan()

    def _connect(self, record: Record) -> Steps[Session | None]:
        """Resolve the target and shake hands. Return None if its name no longer has such an address."""
        ip = yield from self._resolver.resolve(record.target)
        if not ip:
            return None
        session = yield from Handshake(self.config, self.sessions, record, ip).run()
        if not self._replaces(session.peer) or session.peer.id == record.uncontradicted:
            return session

        # A recovered cluster has a new ID too, so the node is rejected only if DNS contradicts its address.
        current = yield from self._resolver.confirm(record.target, ip)
        if current == ip:
            record.uncontradicted = session.peer.id  # the search may have ended, and the next must not wait again
            return session

        session.close(Unavailable("the name no longer has this address"))
        if not current:
            return None
        return (yield from Handshake(self.config, self.sessions, record, current).run())

    def _fail_if_misconfigured(self) -> None:
        if self.finder.searching and self._addresses.misconfigured(reached_leader=self.sessions.latest is not None):
            self._end_search_with_calls()
            for task in self.sessions.waiters:
                self.sessions.waiters[task] = self.why_no_leader()
                self.scheduler.wake(task)

    def _leave_members(self, session: Session) -> None:
        """Give up the sessions at member addresses if an endpoint leads to the same leader, or to another cluster.

        A client that stayed there after a load balancer was moved would take keys from one cluster while new processes
        take them from the other.
        """
        if not self.finder.is_endpoint(session.target):
            return
        at_members = [each for each in self.sessions.open if self.finder.is_member(each.target)]
        at_endpoint = any(self.finder.is_endpoint(each.target) for each in self.sessions.open)

        moved = self._replaces(session.peer) and not at_endpoint
        self.finder.set_moved(session.target, moved)
        if moved:
            for each in at_members:  # draining would leave the acquires in the queues of the previous cluster
                each.close(Unavailable(f"the endpoint {session.address} belongs to {session.peer}"))
            return

        for each in at_members:
            if session.leads and each.term.node == session.term.node:
                each.drain()

    def _use(self, record: Record, session: Session) -> Steps[None]:
        """Keep or close a session that has completed the handshake. Raise unless the node leads."""
        search = self._searches
        if session.leads:
            yield from self._await_endpoints(session.peer, search)
        if not session.leads:  # it may have stepped down meanwhile
            self._use_follower(record, session)
            raise _not_leader(session)

        # Admission needs the endpoints' IDs, which the next search forgets.
        if not self._is_running(search):
            self.sessions.keep_as_standby(session)
            return

        try:
            self._admit(session)
        except Error as error:
            if isinstance(error, WrongCluster):
                self._end_search_with_calls()  # or an idle client would adopt one cluster once the other has stopped
            session.close(error)
            raise
        self.sessions.adopt(session)

    def _use_follower(self, record: Record, session: Session) -> None:
        if record.member:
            session.close(Unavailable("a member gets no standby session"))
        else:
            self.sessions.keep_as_standby(session)

        # A session that was closed must not put off the node's next probe, because only probes tell a follower that
        # its clients cannot reach the leader.
        if session in self.sessions.open:
            self.finder.follower_view(session.term.node, announced=False, now=self.scheduler.now())

        self._record_redirect(session)

    def _record_redirect(self, session: Session) -> None:
        """Learn the leader's address from a redirect on session, and record what to expect there."""
        if not session.leader_address:
            return

        try:
            name = options.endpoint(session.leader_address)
        except ValueError as error:
            self.scheduler.log(WARNING, "%s redirected to an invalid address: %s", session.address, error)
            return

        # The client would stay at an ordinary address even after the missing name has returned with another cluster.
        if session.target.former:
            self.finder.member_named(name)
            self._addresses.sync()
        if self.finder.is_member(session.target) and self.finder.is_member(Target(name)):
            return  # the leader's address remains a member address, for _leave_members

        self.finder.leader_named(name, self.scheduler.now())
        self._addresses.sync()
        named = self._addresses.by_target.get(Target(name))
        if named and name != session.address:  # a redirect to itself is no referral
            named.referral.cluster = session.peer

    def _is_new(self, peer: Identity) -> bool:
        return peer.id not in (0, self.sessions.cluster.id)

    def _replaces(self, peer: Identity) -> bool:
        return self.sessions.cluster.id != 0 and self._is_new(peer)

    def _is_running(self, search: int) -> bool:
        return self.finder.searching and search == self._searches

    def _await_endpoints(self, peer: Identity, search: int) -> Steps[None]:
        """Give the other endpoints time to contradict a leader whose identity has not been accepted yet."""
        if not self._is_new(peer):
            return

        agreement_time = AGREEMENT_TIMEOUT
        if self._replaces(peer):  # locks are at stake, so each endpoint gets its backoff and a full attempt
            agreement_time = INTERVAL + self.config.connect_timeout

        until = self.scheduler.now() + agreement_time
        while self._is_running(search) and self.scheduler.now() < until:
            if all(record.tried for record in self._addresses if record.endpoint):
                return
            yield self.scheduler.now() + AGREEMENT_POLL

    def _admit(self, session: Session) -> None:
        """Raise unless the endpoints agree with the identity of this leader."""
        if session.error:
            raise session.error

        peer = session.peer
        if not self._is_new(peer):
            return

        for standby in self.sessions.standbys():
            if standby.peer.id != peer.id:  # its address may lead to the new cluster by now
                standby.drain()

        identified = [record for record in self._addresses if record.seen.id]
        for other in identified:
            if other.seen.id != peer.id:
                raise WrongCluster(f"the node belongs to {peer}, but {other.target.name} belongs to {other.seen}; "
                                   "list the nodes of one cluster only")

        known = self.sessions.cluster
        if known.id:
            if not identified:  # only an endpoint can move the client to another cluster
                raise WrongCluster(f"the node belongs to {peer}, but the endpoints belonged to {known}")
            self._replace_cluster(known, session)
        self.sessions.cluster = peer

    def _replace_cluster(self, known: Identity, leader: Session) -> None:
        reason = f"the endpoints now belong to {leader.peer}, which has replaced {known}"
        self.scheduler.log(WARNING, "%s", reason)
        if leader.peer.name != known.name:  # otherwise it may have been recovered, and the next renewal tells
            self._on_renamed(reason)

        self.sessions.close_all(Unavailable(reason), but=leader)
        for record in self._addresses:
            learned_from_node = not record.endpoint and not record.target.former
            referrer = record.referral.cluster
            learned_from_new_cluster = referrer is not None and referrer.id == leader.peer.id
            if learned_from_node and not learned_from_new_cluster:
                self.finder.forget(record.target.name)
        self._addresses.sync()


def _describe(session: Session) -> discovery.Session:
    return discovery.Session(
        session.target,
        session.term.node,
        standby=not session.promoted,
        pinged=session.pinged_at is not None,
        silent_since=session.suspected_at() if session.suspected() else None,
        round_trip=session.round_trip,
    )


def _not_leader(session: Session) -> Unavailable:
    if session.leader_address:
        return Unavailable(f"not the leader, which is {session.leader_address!r}")
    return Unavailable("knows no leader")
