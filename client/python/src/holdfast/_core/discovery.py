"""Finds the leader, checks its cluster identity, and opens standby sessions (PROTOCOL.md, sections 15 and 20)."""

import math
import random
from collections.abc import Callable
from logging import DEBUG, WARNING

from ..errors import Error, Refused, Unavailable, Unsupported, WrongCluster
from . import options, wire
from .handshake import Handshake
from .link import Identity, Link, Rejected, WrongPort
from .scheduler import Steps, Task
from .search import MAX_BACKOFF, MIN_BACKOFF, Address, Search
from .sessions import Sessions

AGREEMENT_TIMEOUT = 0.2  # for the other endpoints to present their ID before the first one is accepted
MAX_HINTS = 8
SLOW_FAILURE = 0.2  # a handshake that fails this late, on an open connection, suggests that the node is overloaded
_REJECTIONS = Refused, Rejected, WrongCluster


class Discovery:
    def __init__(self, config: options.Config, sessions: Sessions, on_renamed: Callable[[str], object]) -> None:
        self.config = config
        self.sessions = sessions
        self.scheduler = sessions.scheduler
        self.addresses = {name: Address(name, True) for name in config.endpoints}
        self._on_renamed = on_renamed
        self._search = Search(sessions, self.addresses)
        self._task = self.scheduler.start(Task(self._run(), daemon=True))
        self._announced = 0  # the epoch in the latest announcement by a follower
        sessions.on_view, sessions.on_overdue, sessions.on_change = self._viewed, self.search, self._postpone_turns

    def search(self, prompt: bool) -> None:
        """Look for a leader while one is needed. Unless a caller expects a prompt reply, first only listen."""
        if not self._search.running:
            self._search.start()
            self._wake()
        if prompt and self._search.listen_until > -math.inf:
            self._search.listen_until = -math.inf
            self._wake()

    def _wake(self) -> None:
        self.scheduler.wake(self._task)

    def _postpone_turns(self) -> None:
        """The rest of the fleet may be going through the same change, and its handshakes are more urgent."""
        for address in self.addresses.values():
            if not address.declined:
                self._search.draw_turn(address)
        self._wake()

    def _run(self) -> Steps[None]:
        sessions, search = self.sessions, self._search
        while not sessions.closed:
            search.running = search.running and sessions.needs_leader()
            now = self.scheduler.now()
            # Followers announce a leader after it has announced itself, so then the client has no session with it.
            missed = sessions.latest and self._announced > sessions.latest.term.epoch
            if search.running and now < search.listen_until and not missed and sessions.standbys():
                yield min(search.listen_until, now + 0.05)
                continue
            due, address = search.next_address()
            if address and due <= now:
                self._dial(address, search.skipped(address))
            else:
                yield min(due, search.probe(), now + 0.05) if search.running else due

    def failure(self) -> Error:
        """Explain why there is no leader."""
        errors = [(a.name, a.error) for a in self.addresses.values() if a.error]
        detail = "; ".join(f"{name}: {error}" for name, error in errors) or "no node has answered"
        if any(isinstance(error, WrongCluster) for _, error in errors):
            return WrongCluster(detail)
        for _, error in errors:
            if isinstance(error, Unsupported) or isinstance(error, Refused) and self._hopeless():
                return type(error)(detail, error.code)
        return Unavailable(f"no leader reachable: {detail}")

    def _hopeless(self) -> bool:
        # Once a leader has been reached, an HTTP reply may be a proxy's report of an outage.
        return all(isinstance(a.error, _REJECTIONS) or isinstance(a.error, WrongPort) and not self.sessions.latest
                   for a in self.addresses.values())

    def _viewed(self, link: Link, reply: wire.Reply) -> None:
        if link.moved is not None:
            if reply.owner == wire.STANDBY_OWNER:
                self._announced = reply.fields[0]
            if address := self.addresses.get(link.address):
                self._record(address, link.peer)
                address.error = _not_leader(link)
                if reply.op == "M":
                    address.back_off(self.scheduler.now())
            self._follow(link)
        elif link.promoted:
            self._found(link)
        self._wake()

    def _follow(self, link: Link) -> None:
        target = self._learn(link)
        news = self._search.note_leader(target)
        if target and target.name != link.address and (news or not (target.overloaded or self.sessions.spread)):
            target.next_at = min(target.next_at, target.tried_at + MIN_BACKOFF)

    def _learn(self, link: Link) -> Address | None:
        """Return the leader's address from a redirect on link, and record what to expect there."""
        if not link.moved:
            return None
        try:
            name = options.endpoint(link.moved)
        except ValueError as error:
            self.scheduler.log(WARNING, "%s redirected to an invalid address: %s", link.address, error)
            return None
        source = self.addresses.get(link.address)
        if name == link.address:
            return source
        if name not in self.addresses:
            hints = [a for a in self.addresses.values() if not a.endpoint]
            if len(hints) >= MAX_HINTS:
                del self.addresses[max(hints, key=lambda a: a.failures).name]
            self.addresses[name] = Address(name, False)
        target = self.addresses[name]
        if link.peer.oldest:
            target.referrer, target.allow_v1 = link.peer, link.peer.oldest == 1
        else:
            target.referrer = source.referrer if source and not source.endpoint else Identity()
            target.allow_v1 = not self.config.cluster_name
        return target

    def _dial(self, address: Address, skip: set[str]) -> None:
        address.dialing, address.dialed_at = True, self.scheduler.now()
        self.scheduler.start(Task(self._attempt(Handshake(self.config, self.sessions, address, skip)), daemon=True))

    def _attempt(self, handshake: Handshake) -> Steps[None]:
        address, link = handshake.address, None
        try:
            link = yield from handshake.run()
            address.answered, address.overloaded, address.declined = True, False, False
            self._record(address, link.peer)
            yield from self._use(address, link)
        except Error as error:
            if not link:
                self._record(address, Identity())
                slow = self.scheduler.now() - address.dialed_at >= SLOW_FAILURE and not isinstance(error, _REJECTIONS)
                address.overloaded, address.declined = slow and bool(handshake.link and handshake.link.routes), False
            self._failed(address, error, link)
        finally:
            address.dialing, address.next_at = False, max(address.next_at, self.scheduler.now())
            self._search.draw_turn(address)
            if handshake.link and handshake.link.resolved:
                address.routes = handshake.link.resolved
            self._wake()

    @staticmethod
    def _record(address: Address, peer: Identity) -> None:
        address.tried, address.seen = True, peer if address.endpoint else Identity()

    def _failed(self, address: Address, error: Error, link: Link | None) -> None:
        """Back off. There is a link if the handshake has ended."""
        if str(error) != str(address.error):
            self.scheduler.log(DEBUG, "no leader at %s: %s", address.name, str(error))
        address.error = error
        address.declined |= isinstance(error, _REJECTIONS)
        if not self._search.running:
            return
        now, spread = self.scheduler.now(), self.sessions.spread
        address.back_off(now, now - self._search.began > 2)
        pause = spread * (0.5 if link and link.moved else 2)  # a load balancer may also lead to the named leader
        if address.overloaded:
            pause += random.uniform(0, min(max(address.dialed_at - self._search.began, 0), 1 + 3 * spread))
        address.next_at += self.sessions.within_slack(pause)
        if self._hopeless():
            for task in self.sessions.waiters:
                self.sessions.waiters[task] = self.failure()
                self.scheduler.wake(task)

    def _use(self, address: Address, link: Link) -> Steps[None]:
        """Make a session of a connection that has completed the handshake. Raise unless the node leads."""
        searching, began = self._search.running, self._search.began  # the next search forgets the endpoints' IDs
        if link.moved is None and searching:
            yield from self._await_endpoints(link.peer)
        if link.moved is None and searching and self._search.began == began and self.sessions.needs_leader():
            try:
                self._admit(link)
            except Error as error:
                link.close(error)
                raise
            self.sessions.adopt(link)
            self._found(link)
        elif not self.sessions.keep(link) and (link.peer.id or not link.subscribed):
            address.declined = True
        if link.moved is not None:
            address.named = link.moved
            self._follow(link)
            raise _not_leader(link)

    def _found(self, leader: Link) -> None:
        for address in self.addresses.values():
            address.failures, address.overloaded = 0, False
            address.next_at = min(address.next_at, address.tried_at + MIN_BACKOFF)
            address.allow_v1 &= leader.peer.oldest < 2  # any upgrade is over
            if address.name == leader.address:
                address.error = None

    def _is_new(self, peer: Identity) -> bool:
        return peer.id not in (0, self.sessions.cluster.id)

    def _is_downgrade(self, peer: Identity) -> bool:
        return not peer.oldest and self.sessions.latest is not None and self.sessions.latest.peer.oldest > 1

    def _await_endpoints(self, peer: Identity) -> Steps[None]:
        if self._is_new(peer) or self._is_downgrade(peer):
            now, replaces = self.scheduler.now, self._is_new(peer) and self.sessions.cluster.id
            until = now() + (MAX_BACKOFF + self.config.connect_timeout if replaces else AGREEMENT_TIMEOUT)
            for a in self.addresses.values():
                if a.endpoint and not a.tried:
                    a.next_at = a.turn = -math.inf
            self._wake()
            while now() < until and any(a.endpoint and not a.tried for a in self.addresses.values()):
                yield now() + 0.002

    def _admit(self, link: Link) -> None:
        """Raise unless the endpoints agree with the identity of this leader."""
        peer, known = link.peer, self.sessions.cluster
        if link.error:
            raise link.error
        seen = [a for a in self.addresses.values() if a.seen.id]
        if self._is_downgrade(peer) and seen and all(a.seen.oldest > 1 for a in seen):
            raise WrongCluster(f"the node has only protocol version 1, but {seen[0].seen} has no such member")
        if self._is_new(peer):
            for standby in self.sessions.standbys():
                if standby.peer.id != peer.id:  # its address may lead to the new cluster by now
                    standby.retire()
            for other in seen:
                if other.seen.id != peer.id:
                    raise WrongCluster(f"the node belongs to {peer}, but {other.name} belongs to {other.seen}; "
                                       "list the nodes of one cluster only")
            if known.id:
                if not seen:
                    raise WrongCluster(f"the node belongs to {peer}, but the endpoints belonged to {known}")
                reason = f"the endpoints now belong to {peer}, which has replaced {known}"
                self.scheduler.log(WARNING, "%s", reason)
                if peer.name != known.name:  # otherwise it may have been recovered, and the next renewal tells
                    self._on_renamed(reason)
                self.sessions.close_all(Unavailable(reason), but=link)
            self.sessions.cluster = peer


def _not_leader(link: Link) -> Unavailable:
    return Unavailable(f"not the leader, which is {link.moved!r}" if link.moved else "knows no leader")
