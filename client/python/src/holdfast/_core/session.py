"""One connection and its unanswered requests."""

import math
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from ..errors import Error, Refused, Unavailable
from . import wire
from .discovery import IP, Target
from .scheduler import Scheduler, Task

# A ping is overdue after MIN_PING_TIMEOUT plus two round trips, and after MAX_PING_TIMEOUT at the latest. New calls
# then avoid the session, and the search for another leader begins.
MIN_PING_TIMEOUT = 0.1
MAX_PING_TIMEOUT = 1.0
# This applies instead to a standby session whose node has not led. No call waits for its replies, and an overdue probe
# causes a new handshake, which would slow down a follower that is busy with an election.
FOLLOWER_PING_TIMEOUT = 0.75

_MEASURES_ROUND_TRIP = (wire.Welcome, wire.Pong)


@dataclass
class Lookup:
    name: str
    task: Task[Any]
    ips: list[IP] = field(default_factory=list)
    error: Error | None = None


class Network(Protocol):
    """What the core needs from a driver, which reports back through Session.opened, received and close."""

    def look_up(self, lookup: Lookup) -> None:
        """Set the lookup's IPs or its error, however long that takes, and wake its task."""

    def dial(self, session: Session) -> None:
        """Connect to session.ip. The connection and TLS each get the connect timeout."""

    def write(self, session: Session, data: bytes, droppable: bool) -> bool:
        """Send or buffer data. Return False only if none of it will ever be sent.

        Droppable data is not buffered unless a part of it may have been sent.
        """

    def close(self, session: Session, reset: bool) -> None:
        """Close the connection, with a TCP reset if asked."""


class NotFound(Unavailable):
    """DNS has said that the name does not exist, or that it has no address."""


class Unreachable(Unavailable):
    """No TCP connection was established."""


class Rejected(Unavailable):
    """A connection failed in a way that another attempt will not change, such as a bad certificate."""


class WrongPort(Unavailable):
    """The address is not a client port."""


@dataclass(frozen=True)
class Identity:
    """What a node presents in its welcome. It is empty until then."""

    name: str = ""
    id: int = 0  # 0 until the node has joined a cluster

    def __str__(self) -> str:
        return f"cluster {self.name!r} (ID {self.id:032x})"


class Term(NamedTuple):
    """A node's process, and the latest epoch in which it has led. The epoch is 0 if it has not."""

    epoch: int = 0
    node: int = 0

    def supersedes(self, old: Term) -> bool:
        """The epoch alone would not do: a node can be elected again while a session with it stays open."""
        return self.epoch > old.epoch and self.node != old.node


@dataclass(slots=True)
class Request:
    """A frame that may have been sent. Its task is woken by the reply, or by the end of the session."""

    session: Session
    op: bytes
    owner: int
    task: Task[Any]
    sent_at: float
    tolerates_delay: bool  # in a fleet, no caller expects a prompt reply to it, so it causes no ping
    reply: wire.Reply | None = None

    @property
    def waiting(self) -> bool:
        return self.reply is None and self.session.error is None


def new_owner() -> int:
    """Ask the kernel every time: a process restored from a memory image would repeat any state of its own."""
    try:
        random = os.getrandom(8)  # unlike urandom it keeps the GIL, which is slow to regain beside a busy job
    except (AttributeError, OSError):  # the system lacks it
        random = os.urandom(8)
    return int.from_bytes(random) or 1


def refusal(reply: wire.Refused) -> Refused:
    return Refused(f"refused with code {reply.code}: {reply.reason!r}", reply.code)


class Session:
    """One connection to a node, from its dial to its end. Any number of calls share it."""

    def __init__(self, scheduler: Scheduler, network: Network, target: Target, ip: IP) -> None:
        self.scheduler = scheduler
        self.network = network
        self.target = target
        self.address = target.name
        self.ip = ip
        self.task = scheduler.task  # woken when the session's state changes
        self.pending: dict[int, Request] = {}  # by owner
        self._decoder = wire.Decoder()

        # The state of the connection.
        self.connected = False
        self.promoted = False  # it is a session with the leader, as opposed to a standby session
        self.congested = False  # the network's buffer is full
        self.draining = False  # it takes no new requests, and closes after the last reply
        self.error: Error | None = None  # set once it is closed
        self.broken = False  # it was closed while it was not draining

        # What the node has said.
        self.peer = Identity()
        self.term = Term()
        self.subscribed = False  # the node keeps the session open as a follower, and announces leaders
        self.leads = True  # until it says otherwise
        self.leader_address = ""  # if it does not lead, but knows who does
        self.spread = 0.0
        self.members: str | None = None  # the latest list of voters, which may arrive before the session is accepted
        self._busy_cause = ""  # from the latest notice

        # For the health check.
        self.last_read = scheduler.now()
        self.busy_at = self.last_read  # silence before this time does not count, because no reply was due
        self.expects_reply = False  # a request that tolerates no delay was sent since the last read
        self.round_trip = 0.0  # of the hello or a recent ping, whichever was slower
        self.pinged_at: float | None = None  # of a ping since which nothing has been read
        self._suspected_since = math.inf  # the first call of suspect since the last read

        self.on_served: Callable[[], object] | None = None  # called once, when a call is answered without a redirect
        self.on_close: Callable[[Error], object] = lambda _: None
        self.on_view: Callable[[wire.View | wire.Moved], object] = lambda _: None  # Moved only if the node has led
        self.on_members: Callable[[], object] = lambda: None

    def expect(self, owner: int, frame: bytes, tolerates_delay: bool = False) -> Request:
        """Register a request that is about to be written."""
        now = self.scheduler.now()
        # Only the first prompt request restarts the silence, or a stream of them would put off the ping for ever.
        first_prompt = not tolerates_delay and not self.expects_reply
        if first_prompt or not self.pending:
            self.expects_reply = not tolerates_delay
            self.busy_at = now

        request = Request(self, wire.op_of(frame), owner, self.scheduler.task, now, tolerates_delay)
        self.pending[owner] = request
        return request

    def send(self, owner: int, frame: bytes, droppable: bool = False, tolerates_delay: bool = False) -> Request | None:
        """Return the request, or None if it is definitely unsent."""
        request = self.expect(owner, frame, tolerates_delay)
        possibly_sent = self.network.write(self, frame, droppable)
        if possibly_sent:
            return request
        self.pending.pop(owner, None)
        return None

    def calls(self) -> list[Request]:
        """Return the unanswered requests other than health checks."""
        return [request for request in self.pending.values() if request.task is not self.task]

    def ping(self) -> None:
        """Send a health check, unless the node has been silent since the previous one."""
        if self.pinged_at is not None:
            return

        self.pinged_at = self.scheduler.now()
        standby = self.subscribed and not self.promoted
        owner = wire.PROBE_OWNER if standby else new_owner()  # a pong would not give the epoch
        if owner not in self.pending:
            request = self.send(owner, wire.encode_ping(owner))
            if request:
                request.task = self.task  # it belongs to the health check, whichever task has asked for it
        self.scheduler.wake(self.task)

    def cancel(self, request: Request) -> None:
        self.network.write(self, wire.encode_cancel(request.owner), False)

    def drain(self) -> None:
        self.draining = True
        self.scheduler.wake(self.task)

    def overdue_at(self) -> float:
        """Return when the unanswered ping, if there is one, makes the node suspected."""
        if self.pinged_at is None:
            return math.inf
        if not self.term.epoch:
            return self.pinged_at + FOLLOWER_PING_TIMEOUT
        return self.pinged_at + min(MIN_PING_TIMEOUT + 2 * self.round_trip, MAX_PING_TIMEOUT)

    def suspect(self) -> None:
        """Keep new calls off the session until the node responds."""
        self._suspected_since = min(self._suspected_since, self.scheduler.now())
        self.ping()

    def suspected_at(self) -> float:
        return min(self._suspected_since, self.overdue_at())

    def suspected(self) -> bool:
        return self._suspected_since < math.inf or self.scheduler.polled_at >= self.overdue_at()

    def opened(self) -> None:
        self.connected = True
        self.scheduler.wake(self.task)

    def flushed(self) -> None:
        self.congested = False
        self.scheduler.wake(self.task)

    def received(self, data: bytes) -> None:
        try:
            for reply in self._decoder.feed(data):
                self._dispatch(reply)
        except wire.HTTPReply as error:
            self.close(WrongPort(str(error)))
        except wire.ProtocolError as error:
            self.close(Unavailable(str(error)))
        except Refused as error:
            self.close(error)

    def _dispatch(self, reply: wire.Reply) -> None:
        # Any frame shows that the node is alive.
        self.last_read = self.scheduler.now()
        self.expects_reply = False
        if self.pinged_at is not None or self.draining:
            self.pinged_at = None
            self._suspected_since = math.inf
            self.scheduler.wake(self.task)

        request = self.pending.get(reply.owner)
        if request is None:
            self._receive_notice(reply)
            return

        kind = type(reply)
        if kind not in wire.ANSWERS[request.op]:
            raise wire.ProtocolError(f"reply {reply.op} does not answer request {request.op.decode()}")
        del self.pending[reply.owner]
        request.reply = reply

        if kind in _MEASURES_ROUND_TRIP:
            self.round_trip = max(self.last_read - request.sent_at, self.round_trip / 2)
        elif isinstance(reply, wire.Leader):
            self.term = Term(reply.epoch, reply.node)
        elif isinstance(reply, wire.View):
            self._receive_view(reply)
        elif isinstance(reply, wire.Busy):
            reply.cause = self._busy_cause

        if isinstance(reply, wire.Moved):
            self._receive_redirect(reply)
        elif self.on_served and request.task is not self.task:
            self.on_served()
            self.on_served = None
        self.scheduler.wake(request.task)

    def _receive_notice(self, reply: wire.Reply) -> None:
        """Handle a frame that answers no pending request. A late reply is ignored."""
        match reply:
            case wire.Refused(owner=wire.SESSION_OWNER):
                raise refusal(reply)
            case wire.Refused(owner=wire.STANDBY_OWNER):
                self._busy_cause = reply.reason
            case wire.View(owner=wire.MEMBERS_OWNER):
                self.members = reply.address
                self.on_members()
            case wire.View() if self.subscribed:
                self._receive_view(reply)

    def _receive_view(self, view: wire.View) -> None:
        self.subscribed = True
        self.spread = view.spread_ms / 1000

        self.leads = view.role == wire.ROLE_LEADER
        if self.leads:
            self.term = Term(view.epoch, view.node)
            self.leader_address = ""
        else:
            self.term = Term(self.term.epoch, view.node)  # the view's epoch is not one in which this node leads
            self.leader_address = view.address
        self.on_view(view)

    def _receive_redirect(self, moved: wire.Moved) -> None:
        if not self.leads:  # each pending request gets a redirect, but only the first is news
            return

        self.leads = False
        self.leader_address = moved.address
        if not self.subscribed:  # it cannot become a standby session
            self.drain()
        self.on_view(moved)

    def close(self, error: Error) -> None:
        """End the session. A reset keeps the system from delivering unanswered requests later."""
        if self.error is not None:
            return

        self.broken = not self.draining
        self.error = error
        self.draining = True
        self.network.close(self, reset=bool(self.pending))

        self.scheduler.wake(self.task)
        for request in self.pending.values():
            self.scheduler.wake(request.task)
        self.pending.clear()
        self.on_close(error)
