"""The open sessions: the one with the leader, the standby sessions, and their health checks."""

import math
import random
from collections.abc import Callable
from functools import partial
from logging import DEBUG
from typing import Any

from ..errors import Error, Unavailable
from . import wire
from .link import Identity, Link, Network
from .scheduler import Scheduler, Steps, Task

PING_AFTER = 0.25
IDLE_PING_AFTER = 6.0  # while the calls only wait for keys, and a standby session would announce another leader
REPLACED_TIMEOUT = 1.25  # for a pong, if another address leads and either node is too old to identify itself
DEAD_TIMEOUT = 5.0
RECENT_CALL = 1.0  # for which an acquire or a watch is still expected to be answered promptly
MAX_SPREAD = 2.0
SPREAD_MEMORY = 60.0  # after a session has ended, because a restarted node has not seen the whole fleet yet


class Sessions:
    def __init__(self, scheduler: Scheduler, network: Network, lease_end: Callable[[], float]) -> None:
        self.scheduler = scheduler
        self.network = network
        self.cluster = Identity()  # the latest accepted one with an ID
        self.latest: Link | None = None  # the latest session with a leader, even if it has ended
        self.open: list[Link] = []  # past the handshake
        self.spread = 0.0  # how long the nodes take to announce a leader; 0 unless they have hundreds of clients
        self.waiters: dict[Task[Any], Error | None] = {}  # tasks that need a session
        self.closed = False
        self.subscribed = False  # a node has accepted a subscription, so standby sessions are possible
        self.on_change: Callable[[], object] = lambda: None  # of the sessions or the leader
        self.on_connected: Callable[[str], object] = lambda _: None
        self.on_disconnected: Callable[[str, Error], object] = lambda *_: None
        self.on_view: Callable[[Link, wire.Reply], object] = lambda *_: None
        self.on_overdue: Callable[[bool], object] = lambda prompt: None
        self.return_at = -math.inf  # nothing is dialed before it
        self._lease_end = lease_end  # the earliest one
        self._lost_at, self._lost_node = -math.inf, 0
        self._dialed: set[Link] = set()

    def dial(self, address: str, skip: set[str]) -> Link:
        link = Link(self.scheduler, self.network, address)
        link.skip, link.extra_time = skip, self.spread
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

    def within_slack(self, pause: float) -> float:
        """Limit a pause to a third of the shortest time that a lease has left."""
        return pause and min(pause, max(self._lease_end() - self.scheduler.now(), 0) / 3)

    def return_before(self, deadline: float) -> None:
        """Bring return_at forward for a call, because perhaps only this client's connections were reset."""
        now = self.scheduler.now()
        if self.return_at - now > (limit := (deadline - now) * 2 / 3):
            self.return_at = now + random.uniform(0, limit)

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

    def keep(self, link: Link) -> bool:
        """Make a connection its node's standby session, or close it. Report whether the node now has a session."""
        eligible = not link.error and link.subscribed and link.peer.id != 0 and self.cluster.id in (0, link.peer.id)
        twin = next((twin for twin in self._twins(link) if not twin.suspect()), None)
        if eligible and not twin:
            self._add(link)
            self._update_role(link)
            return True
        if eligible and twin:
            twin.routes |= link.routes
        link.close(Unavailable("the session is not needed"))
        return eligible

    def _twins(self, link: Link) -> list[Link]:
        return [other for other in self.open if other.term.node == link.term.node and not other.retired]

    def _add(self, link: Link) -> None:
        for twin in self._twins(link):
            twin.retire()
        self.open.append(link)
        self.spread = max(self.spread, min(link.spread, MAX_SPREAD))
        link.task = self.scheduler.start(Task(self._monitor(link), daemon=True))
        link.on_view, link.on_close = partial(self._viewed, link), partial(self._ended, link)
        self.subscribed |= link.subscribed
        self.on_change()

    def _ended(self, link: Link, why: Error) -> None:
        self.open.remove(link)
        now = self.scheduler.now()
        if not self.open and now - self._lost_at < self.spread and link.term.node != self._lost_node:
            self.return_at = now + random.uniform(0, 2 * self.within_slack(4 * self.spread))  # the whole fleet dials
        self._lost_at, self._lost_node = now, link.term.node
        self._demote(link, why)
        self.on_change()

    def _viewed(self, link: Link, reply: wire.Reply) -> None:
        if reply.op == "V":
            announced = link.moved is None and reply.owner == wire.STANDBY_OWNER
            lowest = 0 if announced and link.heard_at - self._lost_at > SPREAD_MEMORY else self.spread
            self.spread = max(lowest, min(link.spread, MAX_SPREAD))
        self._update_role(link)
        if reply.op == "V" and (leader := self.leader()) and leader.term.epoch < reply.fields[0]:
            leader.ping()
        self.on_view(link, reply)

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
        for each in self.open:
            self.scheduler.wake(each.task)
        self.scheduler.log(DEBUG, "connected to the leader at %s", link.address)
        self.on_connected(link.address)
        self.on_change()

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
            return pinged_at + DEAD_TIMEOUT + 4 * self.spread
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
                    self.on_overdue(any(request.sent_at > now - RECENT_CALL for request in link.calls()))
                elif link.calls() and (leader := self.leader()) and now >= leader.heard_at + PING_AFTER:
                    leader.ping()  # it keeps the search from running, and may be idle
                yield now + 0.05
