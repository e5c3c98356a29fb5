"""The open sessions: the one with the leader, the standby sessions, and their health checks."""

import math
from collections.abc import Callable
from functools import partial
from logging import DEBUG
from typing import Any, Protocol

from ..errors import Error, Unavailable
from . import wire
from .discovery import IP, Finder, Target
from .scheduler import Scheduler, Steps, Task
from .session import Identity, Network, Session

PING_AFTER = 0.25  # how long a session with pending requests may be silent before it is pinged
IDLE_PING_AFTER = 6.0  # while the calls only wait for keys, and a standby session would announce another leader
DEAD_TIMEOUT = 5.0  # for a pong, without evidence that another node leads
SUSPECTED_POLL = 0.05  # between the checks of a suspected session
RECENT_CALL = 1.0  # for which an acquire or a watch is still expected to be answered promptly


class Supervisor(Protocol):
    """What the sessions need from the connector."""

    finder: Finder

    def search(self, urgent: bool) -> None:
        """The leader's session is suspected."""

    def replan(self) -> None:
        """The health of a session has changed."""

    def promoted(self, leader: Session) -> None:
        """A session takes calls."""

    def viewed(self, session: Session, reply: wire.View | wire.Moved) -> None:
        """A view, or a redirect from the leader, has arrived."""

    def record_members(self, session: Session) -> None:
        """A session has begun, or its node has listed the voters."""

    def ended(self, session: Session) -> None:
        """A session was closed."""


class Sessions:
    def __init__(self, scheduler: Scheduler, network: Network, supervisor: Supervisor) -> None:
        self.scheduler = scheduler
        self.network = network
        self.cluster = Identity()  # the latest accepted one with an ID
        self.latest: Session | None = None  # the latest session with a leader, even if it has ended
        self.open: list[Session] = []  # past the handshake
        self.waiters: dict[Task[Any], Error | None] = {}  # tasks that need a session
        self.closed = False
        self.on_connected: Callable[[str], object] = lambda _: None
        self.on_disconnected: Callable[[str, Error], object] = lambda *_: None
        self._supervisor = supervisor
        self._dialed: set[Session] = set()

    @property
    def spread(self) -> float:
        return self._supervisor.finder.spread

    def dial(self, target: Target, ip: IP) -> Session:
        session = Session(self.scheduler, self.network, target, ip)
        self._dialed = {other for other in self._dialed if other.error is None} | {session}
        if self.closed:
            session.close(Unavailable("the client is closed"))
        else:
            self.network.dial(session)
        return session

    def close_all(self, error: Error, but: Session | None = None) -> None:
        for session in self._dialed:
            if session is not but:
                session.close(error)

    def leader(self) -> Session | None:
        """Return the session in use, even if its ping is overdue."""
        session = self.latest
        if session and session.promoted and not session.draining:
            return session
        return None

    def standbys(self) -> list[Session]:
        """Return the sessions on which an announcement can be expected."""
        return [each for each in self.open if not each.promoted and not each.draining and not each.suspected()]

    def tolerated_delay(self, lease_left: float) -> float:
        """Return how long a background renewal waits for a slow leader, or for the announcement of the next one.

        In a fleet, pings and probes from every holder would delay both. This is the rule patient-renewal.
        """
        if self.spread and self.standbys():
            return min(2 * self.spread, lease_left / 3)
        return 0

    def needs_leader(self) -> bool:
        leader = self.leader()
        if leader:
            return leader.suspected()
        if self.closed:
            return False
        if self.waiters:
            return True
        # Only evidence of another leader ends the wait of the calls on a silent session early.
        return any(session.suspected() and session.calls() for session in self.open)

    def adopt(self, session: Session) -> None:
        """Use a connection to a leader whose identity was accepted."""
        self._add(session)
        self._promote(session)

    def keep_as_standby(self, session: Session) -> None:
        """Make a connection its node's standby session, or close it."""
        can_stand_by = session.subscribed and not session.error
        same_cluster = session.peer.id != 0 and self.cluster.id in (0, session.peer.id)
        needed = all(other.suspected() for other in self._at_same_node(session))
        if can_stand_by and same_cluster and needed:
            self._add(session)
            self._update_role(session)
        else:
            session.close(Unavailable("the session is not needed"))

    def _at_same_node(self, session: Session) -> list[Session]:
        return [other for other in self.open if other.term.node == session.term.node and not other.draining]

    def _add(self, session: Session) -> None:
        for other in self._at_same_node(session):  # one session for each node is enough
            other.drain()
        self.open.append(session)
        self._note_spread(session)

        session.task = self.scheduler.start(Task(self._check_health(session), daemon=True))
        session.on_view = partial(self._viewed, session)
        session.on_close = partial(self._ended, session)
        session.on_members = partial(self._supervisor.record_members, session)
        session.on_members()  # the list may have come with the handshake

    def _note_spread(self, session: Session) -> None:
        if session.subscribed and session.leads:
            self._supervisor.finder.leader_view(session.spread)

    def _ended(self, session: Session, why: Error) -> None:
        self.open.remove(session)
        self._demote(session, why)
        self._supervisor.ended(session)

    def _viewed(self, session: Session, reply: wire.View | wire.Moved) -> None:
        self._note_spread(session)
        self._update_role(session)

        # The node may know of a later term than that of the client's leader.
        leader = self.leader()
        if leader and isinstance(reply, wire.View) and leader.term.epoch < reply.epoch:
            leader.suspect()  # its answer shows whether it was elected again
            self._supervisor.search(urgent=False)  # now, so that the search learns of this view
        self._supervisor.viewed(session, reply)

    def _update_role(self, session: Session) -> None:
        if not session.leads:
            self._demote(session, Unavailable("the node no longer leads"))
            return
        if session.promoted or session.draining:
            return
        if session.peer.id != self.cluster.id:  # only a search compares a new identity with the endpoints
            session.drain()
            return

        leader = self.leader()
        has_later_leader = leader and not leader.suspected() and leader.term.supersedes(session.term)
        if not has_later_leader:
            self._promote(session)

    def _promote(self, session: Session) -> None:
        """Let the session carry calls, and move new calls away from the earlier leader."""
        old = self.leader()
        if old and old.subscribed and session.term.supersedes(old.term):
            self._demote(old, Unavailable(f"{session.address} has become the leader"))
            if old.pending:
                old.ping()  # the node redirects its calls, or the session is closed once the ping is overdue
        elif old:
            old.drain()

        self.latest = session
        session.promoted = True
        session.on_served = self._supervisor.finder.served
        for each in self.open:  # this may be the evidence that a silent leader was deposed
            self.scheduler.wake(each.task)

        self.scheduler.log(DEBUG, "connected to the leader at %s", session.address)
        self.on_connected(session.address)
        self._supervisor.promoted(session)

    def _demote(self, session: Session, why: Error) -> None:
        if session.promoted:
            session.promoted = False
            self.scheduler.wake(session.task)
            self.scheduler.log(DEBUG, "the session with the leader at %s has ended: %s", session.address, str(why))
            self.on_disconnected(session.address, why)

    def _allowed_silence(self, session: Session) -> float:
        """Return how long a session may be silent before it is pinged (the rules idle-waiter and patient-renewal)."""
        if session.expects_reply or session is not self.leader():
            return PING_AFTER

        only_waiting = all(each.tolerates_delay or each.op in wire.MAY_WAIT for each in session.pending.values())
        if not only_waiting:
            return PING_AFTER
        if self.standbys():
            return IDLE_PING_AFTER
        return PING_AFTER + 2 * self.spread

    def _close_at(self, session: Session, pinged_at: float) -> float:
        """Return when to give up a silent session. That is early only on evidence that another node leads."""
        if not session.promoted and not session.calls():  # no call would gain from an early close
            return pinged_at + DEAD_TIMEOUT

        latest = self.latest or session
        if latest.term.supersedes(session.term):
            return session.overdue_at()
        return pinged_at + DEAD_TIMEOUT

    def _check_health(self, session: Session) -> Steps[None]:
        """Watch a session until it ends, and close it after its last reply if it is draining."""
        reported = None
        while True:
            if session.draining and not session.pending:
                session.close(Unavailable("the session is no longer needed"))

            # Waiters may also be waiting for a pong or for room in the buffer, which the state does not show.
            state = (session.promoted, session.suspected())
            if state != reported or session.draining or session.pinged_at is None:
                reported = state
                self._report_health()

            if session.error:
                return
            yield self._handle_silence(session)

    def _report_health(self) -> None:
        if self._supervisor.finder.searching:
            self._supervisor.replan()
        for task in self.waiters:
            self.scheduler.wake(task)

    def _handle_silence(self, session: Session) -> float:
        """Ping a silent session, then suspect it, and at last close it. Return when to look again."""
        now = self.scheduler.now()
        if not session.pending:  # a new request does not wake the health check, which keeps requests cheap
            return now + PING_AFTER if session.promoted else math.inf

        if session.pinged_at is None:
            silence_start = max(session.last_read, session.busy_at)
            ping_at = silence_start + self._allowed_silence(session)
            if self.scheduler.polled_at >= ping_at:
                session.ping()
            return min(ping_at, now + PING_AFTER)

        if not session.suspected():
            return session.overdue_at()

        leader = self.leader()
        if self.scheduler.polled_at >= self._close_at(session, session.pinged_at):
            session.close(Unavailable(f"{session.address} does not respond"))
        elif self.needs_leader():
            has_recent_call = any(request.sent_at > now - RECENT_CALL for request in session.calls())
            self._supervisor.search(urgent=has_recent_call)
        elif leader and session.calls() and now >= leader.last_read + PING_AFTER:
            leader.ping()  # it keeps the search from running, and may be idle
        return now + SUSPECTED_POLL
