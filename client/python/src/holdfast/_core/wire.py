"""Frames of the client protocol (PROTOCOL.md, sections 2 to 5). Only this module knows letters and positions."""

import json
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, ClassVar, NamedTuple

VERSION = 2  # of the protocol
UNLIMITED = 0xFFFFFFFF  # the limit of a shared lock
MAX_SECONDS_V1 = 255
MAX_MILLISECONDS = 0xFFFFFFFF
ROLE_LEADER = 1
MIN_REVISION = 4  # the first in which a node knows all requests of this client
MARKER_SUFFIX = b".holdfast-once"  # of the key under which the leader records a success
FLAG_SCHEDULED = 1 << 16  # in the result of a job

SESSION_OWNER = 0  # of a refusal that ends the session
PROBE_OWNER = int.from_bytes(b"leader\0\0")  # of a ping that asks the leader to identify itself
STANDBY_OWNER = int.from_bytes(b"standby\0")  # of a hello that subscribes, and of the announcements that follow
MEMBERS_OWNER = int.from_bytes(b"members\0")  # of a view in which the leader lists the voters' client addresses

CODE_BAD_LEASE = 2
CODE_BAD_VERSION = 6
CODE_UNSUPPORTED = 15
CODE_SESSION_LIMIT = 16
CODE_UNKNOWN_RUN = 17

# The opcodes of requests.
OP_ACQUIRE = b"A"
OP_ACQUIRE_EXT = b"X"
OP_KEEP = b"K"
OP_KEEP_EXT = b"L"
OP_RELEASE = b"R"
OP_RELEASE_AFTER = b"D"
OP_REPORT = b"J"
OP_RUN = b"Y"
OP_SUCCESS = b"Z"
OP_CANCEL = b"C"
OP_FIND = b"F"
OP_HOLDERS = b"W"
OP_PING = b"P"
OP_HELLO = b"H"
OP_SECRET = b"U"

MAY_WAIT = {OP_ACQUIRE, OP_ACQUIRE_EXT, OP_RUN, OP_HOLDERS}
CHANGES_GRANT = {OP_KEEP, OP_KEEP_EXT, OP_RELEASE, OP_RELEASE_AFTER, OP_REPORT, OP_SUCCESS}


class Result(IntEnum):
    """How a job has ended."""

    SUCCEEDED = 1
    FAILED = 2
    STOPPED = 3
    OVERRAN = 4
    LOST = 5
    NOT_STARTED = 7


class ProtocolError(Exception):
    """The peer sent something that is not a valid reply."""


class HTTPReply(ProtocolError):
    """The peer answered in HTTP."""


@dataclass(frozen=True, slots=True)
class Holder:
    """One grant of a key."""

    token: int
    owner: int
    slot: int
    limit: int | None  # None for a shared lock
    remaining: float  # seconds left of the lease or the delay
    released: bool  # released with a delay: the key stays taken, but the token no longer works
    label: str
    value: str


class Reply:
    """Each subclass lists its fields in wire order."""

    __slots__ = ()
    op: ClassVar[str]
    owner: int

    def is_valid(self) -> bool:
        return True


@dataclass(slots=True)
class Acquired(Reply):
    """The key was granted."""

    op = "A"
    owner: int
    token: int
    waited_ms: int
    slot: int = 0

    def is_valid(self) -> bool:
        return self.token != 0


@dataclass(slots=True)
class Granted(Acquired):
    """The key was granted to an extended acquire, with a slot."""

    op = "G"


@dataclass(slots=True)
class Done(Reply):
    """The job has a recorded success."""

    op = "D"
    owner: int
    remaining_ms: int  # of the record
    call_ms: int  # since the call that succeeded began, or 0
    age_ms: int  # of the success
    label: str  # of the client that succeeded, or empty


@dataclass(slots=True)
class Timeout(Reply):
    """The wait has ended or was cancelled, and the key will not be granted."""

    op = "T"
    owner: int


@dataclass(slots=True)
class Busy(Reply):
    """A queue, the key or the server is full."""

    op = "B"
    owner: int
    cause: str = ""  # not in the frame: the session adds it from the latest notice


@dataclass(slots=True)
class Released(Reply):
    """The grant has ended, or its delay has begun."""

    op = "R"
    owner: int


@dataclass(slots=True)
class Kept(Reply):
    """The lease was renewed."""

    op = "K"
    owner: int


@dataclass(slots=True)
class NotHeld(Reply):
    """The token is not an active grant of the key."""

    op = "N"
    owner: int


@dataclass(slots=True)
class State(Reply):
    """The grant that a query has found."""

    op = "S"
    owner: int
    token: int  # 0 if there is none
    holder: int  # the owner of its acquire
    remaining_ms: int
    waiters: int


@dataclass(slots=True)
class Page(Reply):
    """One page of a key's holders."""

    op = "O"
    owner: int
    holders_version: int
    count: int  # on all pages
    waiters: int
    next: int  # the token after which the next page starts, or 0
    holders: tuple[Holder, ...]
    lease_ms: dict[int, int]  # of each holder, by its token

    def is_valid(self) -> bool:
        return self.holders_version != 0


@dataclass(slots=True)
class Pong(Reply):
    """The node leads, as far as it knows."""

    op = "P"
    owner: int


@dataclass(slots=True)
class Leader(Reply):
    """Like Pong, in answer to a probe."""

    op = "L"
    owner: int
    epoch: int
    node: int


@dataclass(slots=True)
class View(Reply):
    """Tells a subscribed session which node leads."""

    op = "V"
    owner: int
    epoch: int
    node: int
    spread_ms: int
    revision: int  # as in Welcome
    role: int
    address: str  # the leader's, if known; with MEMBERS_OWNER, those of all voters

    def is_valid(self) -> bool:
        return self.revision != 0


@dataclass(slots=True)
class Welcome(Reply):
    """The node has accepted the hello, and presents its cluster."""

    op = "I"
    owner: int
    cluster_id: bytes
    revision: int  # the node's revision of protocol version 2
    cluster_name: str

    def is_valid(self) -> bool:
        return self.revision != 0


@dataclass(slots=True)
class Known(Reply):
    """The secret was accepted."""

    op = "U"
    owner: int


@dataclass(slots=True)
class Moved(Reply):
    """The node does not lead, and will never execute the request."""

    op = "M"
    owner: int
    address: str  # the leader's, or empty


@dataclass(slots=True)
class Refused(Reply):
    """The request is malformed or not allowed, and was not executed."""

    op = "E"
    code: int
    owner: int
    reason: str

    def is_valid(self) -> bool:
        return self.code != 0


class _Layout(NamedTuple):
    header: struct.Struct
    kind: type[Reply]
    max_text: int = 0


_REPLIES = {ord(layout.kind.op): layout for layout in [
    _Layout(struct.Struct(">QQI"), Acquired),
    _Layout(struct.Struct(">QQII"), Granted),
    _Layout(struct.Struct(">QIII"), Done, max_text=255),
    _Layout(struct.Struct(">Q"), Timeout),
    _Layout(struct.Struct(">Q"), Busy),
    _Layout(struct.Struct(">Q"), Released),
    _Layout(struct.Struct(">Q"), Kept),
    _Layout(struct.Struct(">Q"), NotHeld),
    _Layout(struct.Struct(">QQQII"), State),
    _Layout(struct.Struct(">QQIIQ"), Page, max_text=16384),
    _Layout(struct.Struct(">Q"), Pong),
    _Layout(struct.Struct(">QQQ"), Leader),
    _Layout(struct.Struct(">QQQIBB"), View, max_text=512),
    _Layout(struct.Struct(">Q16sB"), Welcome, max_text=255),
    _Layout(struct.Struct(">Q"), Known),
    _Layout(struct.Struct(">Q"), Moved, max_text=512),
    _Layout(struct.Struct(">BQ"), Refused, max_text=512),
]}

_REQUESTS = {
    OP_ACQUIRE: struct.Struct(">cBBQ"),
    OP_ACQUIRE_EXT: struct.Struct(">cIIIIQH"),
    OP_KEEP: struct.Struct(">cBQQ"),
    OP_KEEP_EXT: struct.Struct(">cIQQ"),
    OP_RELEASE: struct.Struct(">cQQ"),
    OP_RELEASE_AFTER: struct.Struct(">cIQQ"),
    OP_REPORT: struct.Struct(">cIQQI"),
    OP_RUN: struct.Struct(">cIIIIQH"),
    OP_SUCCESS: struct.Struct(">cIQQIIII"),
    OP_CANCEL: struct.Struct(">cQ"),
    OP_FIND: struct.Struct(">cQQ"),
    OP_HOLDERS: struct.Struct(">cIQQQ"),
    OP_PING: struct.Struct(">cQ"),
    OP_HELLO: struct.Struct(">cBQ"),
    OP_SECRET: struct.Struct(">cQ"),
}

# The replies that are valid for each request.
ANSWERS: dict[bytes, set[type[Reply]]] = {
    OP_ACQUIRE: {Acquired, Timeout, Busy, Moved, Refused},
    OP_ACQUIRE_EXT: {Granted, Timeout, Busy, Moved, Refused},
    OP_KEEP: {Kept, NotHeld, Moved, Refused},
    OP_KEEP_EXT: {Kept, NotHeld, Moved, Refused},
    OP_RELEASE: {Released, NotHeld, Moved, Refused},
    OP_RELEASE_AFTER: {Released, NotHeld, Moved, Refused},
    OP_REPORT: {Released, NotHeld, Moved, Refused},
    OP_RUN: {Granted, Done, Timeout, Busy, Moved, Refused},
    OP_SUCCESS: {Released, Done, NotHeld, Busy, Moved, Refused},
    OP_FIND: {State, Moved, Refused},
    OP_HOLDERS: {Page, Timeout, Busy, Moved, Refused},
    OP_PING: {Pong, Leader, View, Moved},
    OP_HELLO: {Welcome, Refused},
    OP_SECRET: {Known, Refused},
}


def _encode(op: bytes, *header: int, text: bytes = b"") -> bytes:
    """Return a request frame. The caller has validated the text."""
    return _REQUESTS[op].pack(op, *header) + text + b"\n"


def encode_acquire(owner: int, key: bytes, wait: int, lease: int) -> bytes:
    return _encode(OP_ACQUIRE, wait, lease, owner, text=key)


def encode_acquire_ext(owner: int, key: bytes, value: bytes, *, wait_ms: int, lease_ms: int, limit: int,
                       queued_ms: int) -> bytes:
    return _encode(OP_ACQUIRE_EXT, wait_ms, lease_ms, limit, queued_ms, owner, len(key), text=key + value)


def encode_keep(owner: int, key: bytes, token: int, lease: int) -> bytes:
    return _encode(OP_KEEP, lease, owner, token, text=key)


def encode_keep_ext(owner: int, key: bytes, token: int, lease_ms: int) -> bytes:
    return _encode(OP_KEEP_EXT, lease_ms, owner, token, text=key)


def encode_release(owner: int, key: bytes, token: int) -> bytes:
    return _encode(OP_RELEASE, owner, token, text=key)


def encode_release_after(owner: int, key: bytes, token: int, delay_ms: int) -> bytes:
    return _encode(OP_RELEASE_AFTER, delay_ms, owner, token, text=key)


def encode_report(owner: int, key: bytes, token: int, result: Result, delay_ms: int) -> bytes:
    return _encode(OP_REPORT, delay_ms, owner, token, FLAG_SCHEDULED | result, text=key)


def encode_run(owner: int, key: bytes, value: bytes, *, wait_ms: int, lease_ms: int, period_ms: int,
               call_ms: int) -> bytes:
    return _encode(OP_RUN, wait_ms, lease_ms, period_ms, call_ms, owner, len(key), text=key + value)


def encode_success(owner: int, key: bytes, token: int, *, period_ms: int, call_ms: int, age_ms: int) -> bytes:
    delay_ms = 0
    result = FLAG_SCHEDULED | Result.SUCCEEDED
    call_ms = min(call_ms, MAX_MILLISECONDS)  # a job may run for more than 49 days
    age_ms = min(age_ms, MAX_MILLISECONDS)
    return _encode(OP_SUCCESS, delay_ms, owner, token, result, period_ms, call_ms, age_ms, text=key)


def encode_cancel(owner: int) -> bytes:
    return _encode(OP_CANCEL, owner)


def encode_find(owner: int, key: bytes, holder: int) -> bytes:
    return _encode(OP_FIND, owner, holder, text=key)


def encode_holders(owner: int, key: bytes, wait_ms: int, holders_version: int, after: int) -> bytes:
    return _encode(OP_HOLDERS, wait_ms, owner, holders_version, after, text=key)


def encode_ping(owner: int) -> bytes:
    return _encode(OP_PING, owner)


def encode_hello(owner: int, label: bytes) -> bytes:
    return _encode(OP_HELLO, VERSION, owner, text=label)


def encode_secret(owner: int, secret: bytes) -> bytes:
    return _encode(OP_SECRET, owner, text=secret)


def op_of(frame: bytes) -> bytes:
    return frame[:1]


def probe_owner(silent_epoch: int) -> int:
    """Return the owner of a probe that names the epoch of a silent leader, or 0."""
    return PROBE_OWNER | (silent_epoch & 0xFFFF)


class Decoder:
    """Splits a byte stream into replies."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> Iterator[Reply]:
        data = self._rest + data
        if data.startswith(b"HTTP/"):  # no reply in this version of the protocol starts with H
            raise HTTPReply("this port speaks HTTP, so it is probably the admin port or the HTTP API: "
                            "use the client port (7420 by default)")

        start = 0
        while start < len(data):
            layout = _REPLIES.get(data[start])
            if layout is None:
                raise ProtocolError(f"not a holdfast reply: {data[start:start + 16]!r}; is this the client port?")

            header, kind, max_text = layout
            text_start = start + 1 + header.size  # the header may contain a newline, so it is consumed by length
            end = data.find(b"\n", text_start, text_start + max_text + 1)
            if end < 0:
                if len(data) > text_start + max_text:
                    raise ProtocolError(f"reply {kind.op} does not end with a newline")
                break

            fields = header.unpack_from(data, start + 1)
            if max_text:
                fields += _parse_text(kind, data[text_start:end])
            reply = kind(*fields)
            if not reply.is_valid():
                raise ProtocolError(f"invalid field in reply {kind.op}")
            yield reply
            start = end + 1
        self._rest = data[start:]


def _parse_text(kind: type[Reply], text: bytes) -> tuple[object, ...]:
    """Return the fields that the text of a reply stands for."""
    try:
        return _parse_page(text.decode()) if kind is Page else (text.decode(),)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise ProtocolError(f"invalid text in reply {kind.op}: {error}") from None


def _parse_page(text: str) -> tuple[tuple[Holder, ...], dict[int, int]]:
    page = json.loads(text)
    if not isinstance(page, list):
        raise ValueError("the page is not an array")

    holders = tuple(_parse_holder(entry) for entry in page)
    if not all(0 < holder.token < 1 << 64 for holder in holders):
        raise ValueError("a token is out of range")
    lease_ms = {int(entry["token"]): int(entry.get("lease_ms", 0)) for entry in page}
    return holders, lease_ms


def _parse_holder(entry: dict[str, Any]) -> Holder:
    return Holder(
        token=int(entry["token"]),
        owner=int(entry["owner"]),
        slot=int(entry["slot"]),
        limit=None if entry["limit"] == UNLIMITED else int(entry["limit"]),
        remaining=entry["remaining_ms"] / 1000,
        released=bool(entry["released"]),
        label=str(entry["label"]),
        value=str(entry["value"]),
    )
