"""Frames of the client protocol (PROTOCOL.md, sections 2 to 5)."""

import json
import struct
from collections.abc import Iterator
from dataclasses import dataclass

UNLIMITED = 0xFFFFFFFF
MAX_SECONDS_V1 = 255
PROBE_OWNER = int.from_bytes(b"leader\0\0")  # of a ping that asks the leader to identify itself
STANDBY_OWNER = int.from_bytes(b"standby\0")  # of a hello that subscribes, and of the announcements that follow
MEMBERS_OWNER = int.from_bytes(b"members\0")  # of a V in which the leader lists the voters' client addresses
WAITING = b"AXW"  # the requests that may wait for a key
BAD_VERSION, BAD_SECRET, UNSUPPORTED, SESSION_LIMIT = 6, 10, 15, 16

_REQUESTS = {op: struct.Struct(">c" + layout) for op, layout in {
    b"A": "BBQ", b"R": "QQ", b"K": "BQQ", b"C": "Q", b"Q": "Q", b"P": "Q", b"H": "BQ", b"U": "Q",
    b"X": "IIIIQH", b"L": "IQQ", b"D": "IQQ", b"W": "IQQQ", b"F": "QQ",
}.items()}

# The layout of each reply's header, and the longest text that may follow it.
_REPLIES = {ord(op): (struct.Struct(">" + layout), longest) for op, layout, longest in [
    ("A", "QQI", 0), ("T", "Q", 0), ("B", "Q", 0), ("R", "Q", 0), ("K", "Q", 0), ("N", "Q", 0),
    ("S", "QQQII", 0), ("P", "Q", 0), ("H", "BQ", 0), ("U", "Q", 0), ("M", "Q", 512), ("E", "BQ", 512),
    ("I", "QQQB", 255), ("G", "QQII", 0), ("O", "QQIIQ", 16384), ("L", "QQQ", 0), ("V", "QQQIBB", 512),
]}
_NONZERO = {"A": 0, "G": 0, "E": 0, "O": 0, "I": 2, "V": 3}  # the field of a reply that must not be 0

# The replies that are valid for each request.
ANSWERS = {ord(op): replies for op, replies in {
    "A": "ATBME", "X": "GTBME", "R": "RNME", "D": "RNME", "K": "KNME", "L": "KNME", "Q": "SME", "F": "SME",
    "W": "OTBME", "P": "PLVM", "H": "HIE", "U": "UE",
}.items()}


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


@dataclass(slots=True)
class Reply:
    op: str
    owner: int
    fields: tuple[int, ...]  # the rest of the header, in wire order
    text: str = ""
    holders: tuple[Holder, ...] = ()


def encode(op: bytes, *header: int, text: bytes = b"") -> bytes:
    """Return a request frame. The caller has validated the text."""
    return _REQUESTS[op].pack(op, *header) + text + b"\n"


class Decoder:
    """Splits a byte stream into replies."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> Iterator[Reply]:
        data, start = self._rest + data, 0
        if data.startswith(b"HTTP/"):  # never a valid reply, because the version in an H is 1
            raise HTTPReply("this port speaks HTTP, so it is probably the admin port or the HTTP API: "
                            "use the client port (7420 by default)")
        while start < len(data):
            if data[start] not in _REPLIES:
                raise ProtocolError(f"not a holdfast reply: {data[start:start + 16]!r}; is this the client port?")
            header, longest = _REPLIES[data[start]]
            text = start + 1 + header.size  # the header may contain 0A, so it is consumed by length
            end = data.find(b"\n", text, text + longest + 1)
            if end < 0:
                if len(data) > text + longest:
                    raise ProtocolError(f"reply {chr(data[start])} does not end with a newline")
                break
            yield _parse(chr(data[start]), header.unpack_from(data, start + 1), data[text:end])
            start = end + 1
        self._rest = data[start:]


def _parse(op: str, header: tuple[int, ...], text: bytes) -> Reply:
    try:
        if op in "HE":
            reply = Reply(op, header[1], header[:1], text.decode())
        else:
            reply = Reply(op, header[0], header[1:], text.decode())
        if op == "O":
            reply.holders = _parse_page(reply.text)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise ProtocolError(f"invalid text in reply {op}: {error}") from None
    fields = reply.fields
    if op in _NONZERO and fields[_NONZERO[op]] == 0 or op == "H" and fields[0] != 1:
        raise ProtocolError(f"invalid field in reply {op}")
    return reply


def _parse_page(text: str) -> tuple[Holder, ...]:
    page = json.loads(text)
    if not isinstance(page, list):
        raise ValueError("the page is not an array")
    holders = tuple(
        Holder(int(h["token"]), int(h["owner"]), int(h["slot"]), None if h["limit"] == UNLIMITED else int(h["limit"]),
               h["remaining_ms"] / 1000, bool(h["released"]), str(h["label"]), str(h["value"]))
        for h in page)
    if any(not 0 < h.token < 1 << 64 for h in holders):
        raise ValueError("a token is out of range")
    return holders
