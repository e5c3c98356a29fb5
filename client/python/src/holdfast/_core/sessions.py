"""The open sessions: the one with the leader, the standby sessions, and their health checks."""

import math
from collections.abc import Callable
from functools import partial
from logging import DEBUG
from typing import Any, Protocol

from ..errors import Error, Unavailable
from . import wire
from .discovery import IP, Finder, Target
from .link import Identity, Link, Network
from .scheduler import Scheduler, Steps, Task

PING_AFTER = 0.25
IDLE_PING_AFTER = 6.0  # while the calls only wait for keys, and a standby session would announce another leader
REPLACED_TIMEOUT = 1.25  # for a pong, if another address leads and either node is too old to identify itself
DEAD_TIMEOUT = 5.0
RECENT_CALL = 1.0  # for which an acquire or a watch is still expected to be answered promptly


class Supervisor(Protocol):
    """What the sessions need from the connector."""

    finder: Finder

    def search(self, urgent: bool) -> None:
        """The leader's session is suspect."""

    def replan(self) -> None:
        """The health of a session has changed."""

    def promoted(self, leader: Link) -> None:
        """A session takes calls."""

    def viewed(self, link: Link, reply: wire.Reply) -> None:
        """A V, or an M from the leader, has arrived."""

    def record_members(self, link: Link) -> None:
        """A session has begun, or its node has listed the voters."""

    def ended(self, link: Link) -> None:
        """A session was closed."""


class Sessions:
    def __init__(self, scheduler: Scheduler, network: Network, supervisor: Supervisor) -> None:
        self.scheduler = scheduler
        self.network = network
        self.cluster = Identity()  # the latest accepted one with an ID
        self.latest: Link | None = None  # the latest session with a leader, even if it has ended
        self.open: list[Link] = []  # past the handshake
        self.waiters: dict[Task[Any], Error | None] = {}  # tasks that need a session
        self.closed = False
        self.on_connected: Callable[[str], object] = lambda _: None
        self.on_disconnected: Callable[[str, Error], object] = lambda *_: None
        self._supervisor = supervisor
        self._dialed: set[Link] = set()

    @property
    def spread(self) -> float:
        return self._supervisor.finder.spread

    def dial(self, target: Target, ip: IP) -> Link:
        link = Link(self.scheduler, self.network, target, ip)
        self._dialed = {other for other in self._dialed if other.error is None} | {link}
        if self.closed:
            link.close(Unavailable("the client is closed"))
        else:
            self.network.dial(link)
        return link

    def close_all(self, error: Error, but: Link | None = None) -> None:
        for link in self._dialed:
            if link is not but:
                link.close(error)

    def leader(self) -> Link | None:
        """Return the session in use, even if its ping is overdue."""
        link = self.latest
        return link if link and link.promoted and not link.retired else None

    def standbys(self) -> list[Link]:
        """Return the sessions on which an announcement can be expected."""
        return [link for link in self.open if not (link.promoted or link.retired or link.suspect())]

    def renewal_patience(self, left: float) -> float:
        """Return how long a background renewal waits for a slow leader, or for the announcement of the next one."""
        return min(2 * self.spread, left / 3) if self.spread and self.standbys() else 0

    def needs_leader(self) -> bool:
        if link := self.leader():
            return link.suspect()
        return not self.closed and (bool(self.waiters) or any(link.suspect() and link.calls() for link in self.open))

    def adopt(self, link: Link) -> None:
        """Use a connection to a leader whose identity was accepted."""
        self._add(link)
        self._promote(link)

    def keep(self, link: Link) -> None:
        """Make a connection its node's standby session, or close it."""
        eligible = not link.error and link.subscribed and link.peer.id != 0 and self.cluster.id in (0, link.peer.id)
        if eligible and all(twin.suspect() for twin in self._twins(link)):
            self._add(link)
            self._update_role(link)
        else:
            link.close(Unavailable("the session is not needed"))

    def _twins(self, link: Link) -> list[Link]:
        return [other for other in self.open if other.term.node == link.term.node and not other.retired]

    def _add(self, link: Link) -> None:
        for twin in self._twins(link):
            twin.retire()
        self.open.append(link)
        self._note_spread(link)
        link.task = self.scheduler.start(Task(self._monitor(link), daemon=True))
        link.on_view, link.on_close = partial(self._viewed, link), partial(self._ended, link)
        link.on_members = partial(self._supervisor.record_members, link)
        link.on_members()  # the list may have come with the handshake

    def _note_spread(self, link: Link) -> None:
        if link.subscribed and link.moved is None:
            self._supervisor.finder.leader_view(link.spread)

    def _ended(self, link: Link, why: Error) -> None:
        self.open.remove(link)
        self._demote(link, why)
        self._supervisor.ended(link)

    def _viewed(self, link: Link, reply: wire.Reply) -> None:
        self._note_spread(link)
        self._update_role(link)
        if reply.op == "V" and (leader := self.leader()) and 0 < leader.term.epoch < reply.fields[0]:
            leader.doubt()  # its answer shows whether it was elected again
            self._supervisor.search(False)  # now, so that the search learns of this view
        self._supervisor.viewed(link, reply)

    def _update_role(self, link: Link) -> None:
        leader = self.leader()
        if link.moved is not None:
            self._demote(link, Unavailable("the node no longer leads"))
        elif link.promoted or link.retired:
            return
        elif link.peer.id != self.cluster.id:  # only a search compares a new identity with the endpoints
            link.retire()
        elif not leader or leader.suspect() or not leader.term.supersedes(link.term):
            self._promote(link)

    def _promote(self, link: Link) -> None:
        if old := self.leader():
            if old.subscribed and link.term.supersedes(old.term):
                self._demote(old, Unavailable(f"{link.address} has become the leader"))
                if old.pending:
                    old.ping()  # the node redirects its calls, or the session is closed once the ping is overdue
            else:
                old.retire()
        self.latest, link.promoted = link, True
        link.on_served = self._supervisor.finder.served
        for each in self.open:
            self.scheduler.wake(each.task)
        self.scheduler.log(DEBUG, "connected to the leader at %s", link.address)
        self.on_connected(link.address)
        self._supervisor.promoted(link)

    def _demote(self, link: Link, why: Error) -> None:
        if link.promoted:
            link.promoted = False
            self.scheduler.wake(link.task)
            self.scheduler.log(DEBUG, "the session with the leader at %s has ended: %s", link.address, str(why))
            self.on_disconnected(link.address, why)

    def _allowed_silence(self, link: Link) -> float:
        waits = (request.patient or request.op in wire.WAITING for request in link.pending.values())
        if link.unheard or link is not self.leader() or not all(waits):
            return PING_AFTER
        return IDLE_PING_AFTER if self.standbys() else PING_AFTER + 2 * self.spread

    def _close_at(self, link: Link, pinged_at: float) -> float:
        """Return when to give up a silent session. That is early only on evidence that another node leads."""
        leader = self.latest or link
        if not link.promoted and not link.calls():
            return pinged_at + DEAD_TIMEOUT
        if leader.term.supersedes(link.term):
            return link.overdue_at()
        if not (link.term.epoch and leader.term.epoch) and self.leader() and leader.address != link.address:
            return pinged_at + REPLACED_TIMEOUT
        return pinged_at + DEAD_TIMEOUT

    def _monitor(self, link: Link) -> Steps[None]:
        """Detect an unresponsive node, and close a retired session after its last reply."""
        previous = None
        while True:
            if link.retired and not link.pending:
                link.close(Unavailable("the session is no longer needed"))
            state = link.promoted, link.suspect()
            if link.retired or link.pinged_at is None or state != previous:
                previous = state
                if self._supervisor.finder.searching:
                    self._supervisor.replan()
                for task in self.waiters:
                    self.scheduler.wake(task)
            if link.error:
                return
            now = self.scheduler.now()
            if not link.pending:  # a new request does not wake this task, which keeps requests cheap
                yield now + PING_AFTER if link.promoted else math.inf
            elif link.pinged_at is None:
                ping_at = max(link.heard_at, link.busy_at) + self._allowed_silence(link)
                if now >= ping_at:
                    link.ping()
                yield min(ping_at, now + PING_AFTER)
            elif not link.suspect():
                yield link.overdue_at()
            else:
                if self.scheduler.polled_at >= self._close_at(link, link.pinged_at):
                    link.close(Unavailable(f"{link.address} does not respond"))
                elif self.needs_leader():
                    self._supervisor.search(any(request.sent_at > now - RECENT_CALL for request in link.calls()))
                elif link.calls() and (leader := self.leader()) and now >= leader.heard_at + PING_AFTER:
                    leader.ping()  # it keeps the search from running, and may be idle
                yield now + 0.05
