"""One connection and its unanswered requests."""

import math
import os
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, Protocol

from ..errors import Error, Refused, Unavailable, Unsupported
from . import wire
from .discovery import IP, Target
from .scheduler import Scheduler, Task

MIN_PATIENCE, MAX_PATIENCE = 0.1, 1.0  # for a pong, before the client looks for another leader
POLLING_PATIENCE = 0.75  # if the leader is too old to identify itself, because its followers would have to be polled


@dataclass
class Lookup:
    name: str
    task: Task[Any]
    ips: list[IP] = field(default_factory=list)
    error: Error | None = None


class Network(Protocol):
    """What the core needs from a driver, which reports back through Link.opened, received and close."""

    def look_up(self, lookup: Lookup) -> None:
        """Set the lookup's IPs or its error, however long that takes, and wake its task."""

    def dial(self, link: "Link") -> None:
        """Connect to link.ip. The connection and TLS each get the connect timeout."""

    def write(self, link: "Link", data: bytes, droppable: bool) -> bool:
        """Send or buffer data. Return False only if none of it will ever be sent.

        Droppable data is not buffered unless a part of it may have been sent.
        """

    def close(self, link: "Link", reset: bool) -> None:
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
    """What a node presents in its welcome. All zero for a node with only version 1."""

    name: str = ""
    id: int = 0
    oldest: int = 0

    def __str__(self) -> str:
        return f"cluster {self.name!r} (ID {self.id:032x})"


class Term(NamedTuple):
    """A node's process, and the latest epoch in which it has led. All zero if it is too old to tell."""

    epoch: int = 0
    node: int = 0

    def supersedes(self, old: "Term") -> bool:
        """The epoch alone would not do: a node can be elected again while a session with it stays open."""
        return self.epoch > old.epoch > 0 and self.node != old.node


@dataclass(slots=True)
class Request:
    link: "Link"
    op: int
    owner: int
    task: Task[Any]
    sent_at: float
    reply: wire.Reply | None = None
    patient: bool = False  # in a fleet, no caller expects a prompt reply to it, so it causes no ping

    @property
    def waiting(self) -> bool:
        return self.reply is None and self.link.error is None


def new_owner() -> int:
    """Ask the kernel every time: a process restored from a memory image would repeat any state of its own."""
    return int.from_bytes(os.urandom(8)) or 1


def refusal(reply: wire.Reply) -> Refused:
    code = reply.fields[0]
    kind = Unsupported if code == wire.UNSUPPORTED else Refused
    return kind(f"refused with code {code}: {reply.text!r}", code)


class Link:
    def __init__(self, scheduler: Scheduler, network: Network, target: Target, ip: IP) -> None:
        self.scheduler = scheduler
        self.network = network
        self.target = target
        self.address = target.name
        self.ip = ip
        self.task = scheduler.task  # woken when the link's state changes
        self.peer = Identity()
        self.pending: dict[int, Request] = {}
        self.connected = False
        self.term = Term()
        self.subscribed = False  # the node keeps the session open as a follower, and announces leaders
        self.promoted = False  # it is a session with the leader, as opposed to a standby session
        self.spread = 0.0
        self.members: str | None = None  # the latest list of voters, which may arrive before the session is accepted
        self.unheard = False  # nothing has arrived since the latest request
        self.round_trip = 0.0  # of the hello or a recent ping, whichever was slower
        self.heard_at = self.busy_at = scheduler.now()
        self.pinged_at: float | None = None  # of a ping since which nothing has arrived
        self._doubted_at = math.inf  # when a request timed out, if nothing has arrived since
        self.congested = False  # the network's buffer is full
        self.retired = False  # takes no new requests, and closes after the last reply
        self._limit = ""  # the reason for B replies, from the latest notice
        self.moved: str | None = None  # the leader's address or "", unless this node leads
        self.error: Error | None = None  # set once it is closed
        self.broken = False  # it was closed without having been retired
        self.on_served: Callable[[], object] | None = None  # called once, when a call is answered without a redirect
        self.on_close: Callable[[Error], object] = lambda _: None
        self.on_view: Callable[[wire.Reply], object] = lambda _: None  # a V, or an M from the leader
        self.on_members: Callable[[], object] = lambda: None
        self._decoder = wire.Decoder()

    def expect(self, op: int, owner: int, sent_at: float, patient: bool = False) -> Request:
        if not (self.unheard or patient) or not self.pending:
            self.unheard, self.busy_at = not patient, sent_at
        request = self.pending[owner] = Request(self, op, owner, self.scheduler.task, sent_at, None, patient)
        return request

    def send(self, owner: int, frame: bytes, droppable: bool = False, patient: bool = False) -> Request | None:
        """Return the request, or None if it is definitely unsent."""
        request = self.expect(frame[0], owner, self.scheduler.now(), patient)
        if self.network.write(self, frame, droppable):
            return request
        self.pending.pop(owner, None)
        return None

    def calls(self) -> list[Request]:
        """Return the unanswered requests other than health checks."""
        return [request for request in self.pending.values() if request.task is not self.task]

    def ping(self) -> None:
        if self.pinged_at is None:
            self.pinged_at, owner = self.scheduler.now(), new_owner()
            if self.subscribed and not self.promoted:  # a pong would not give the epoch
                owner = wire.PROBE_OWNER
            if owner not in self.pending and (request := self.send(owner, wire.encode(b"P", owner))):
                request.task = self.task
            self.scheduler.wake(self.task)

    def cancel(self, request: Request) -> None:
        self.network.write(self, wire.encode(b"C", request.owner), False)

    def retire(self) -> None:
        self.retired = True
        self.scheduler.wake(self.task)

    def overdue_at(self) -> float:
        """Return when the unanswered ping, if there is one, makes the node suspect."""
        if self.pinged_at is None:
            return math.inf
        if not self.term.epoch:
            return self.pinged_at + POLLING_PATIENCE
        return self.pinged_at + min(MIN_PATIENCE + 2 * self.round_trip, MAX_PATIENCE)

    def doubt(self) -> None:
        """Make the node suspect until it is heard from again."""
        self._doubted_at = min(self._doubted_at, self.scheduler.now())
        self.ping()

    def suspect_at(self) -> float:
        return min(self._doubted_at, self.overdue_at())

    def suspect(self) -> bool:
        return self.pinged_at is not None and self.scheduler.now() >= self.suspect_at()

    def opened(self) -> None:
        self.connected = True
        self.scheduler.wake(self.task)

    def drained(self) -> None:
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
        self.heard_at, self.unheard = self.scheduler.now(), False
        if self.pinged_at is not None or self.retired:
            self.pinged_at, self._doubted_at = None, math.inf
            self.scheduler.wake(self.task)
        request = self.pending.get(reply.owner)
        if request is None:
            if reply.op == "E" and reply.owner == 0:
                raise refusal(reply)
            if reply.op == "E" and reply.owner == wire.STANDBY_OWNER:
                self._limit = reply.text
            if reply.op == "V" and reply.owner == wire.MEMBERS_OWNER:
                self.members = reply.text
                self.on_members()
            elif reply.op == "V" and self.subscribed:
                self._view(reply)
            return
        if reply.op not in wire.ANSWERS[request.op]:
            raise wire.ProtocolError(f"reply {reply.op} does not answer request {chr(request.op)}")
        del self.pending[reply.owner]
        request.reply = reply
        if reply.op == "L":
            self.term = Term(*reply.fields)
        elif reply.op == "V":
            self._view(reply)
        elif reply.op == "B":
            reply.text = self._limit
        elif reply.op in "HIP":
            self.round_trip = max(self.heard_at - request.sent_at, self.round_trip / 2)
        if self.on_served and reply.op != "M" and request.task is not self.task:
            self.on_served()
            self.on_served = None
        if reply.op == "M" and self.moved is None:
            self.moved = reply.text
            if not self.subscribed:
                self.retire()
            self.on_view(reply)
        self.scheduler.wake(request.task)

    def _view(self, reply: wire.Reply) -> None:
        epoch, node, spread_ms, oldest, role = reply.fields
        self.subscribed, self.spread, self.peer = True, spread_ms / 1000, replace(self.peer, oldest=oldest)
        self.term, self.moved = (Term(epoch, node), None) if role == 1 else (Term(self.term.epoch, node), reply.text)
        self.on_view(reply)

    def close(self, error: Error) -> None:
        """End the session. A reset keeps the system from delivering unanswered requests later."""
        if self.error is None:
            self.broken = not self.retired
            self.error, self.retired = error, True
            self.network.close(self, reset=bool(self.pending))
            self.scheduler.wake(self.task)
            for request in self.pending.values():
                self.scheduler.wake(request.task)
            self.pending.clear()
            self.on_close(error)
