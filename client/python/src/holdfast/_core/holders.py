"""Listing and watching the holders of a key (PROTOCOL.md, section 12)."""

import math
import random
from collections.abc import Iterator
from dataclasses import dataclass
from logging import DEBUG, WARNING

from ..errors import Busy, Unavailable, WrongCluster
from . import wire
from .engine import TRANSPORT_TIMEOUT, Engine, require_version2
from .link import Link
from .scheduler import Steps

WATCH_WAIT = 30
MAX_LISTINGS = 3


@dataclass(frozen=True)
class Holders:
    """The state of a key. Iterating yields its holders, oldest first; a free key has none."""

    holders: tuple[wire.Holder, ...]
    waiters: int
    version: int  # identifies the set of holders; 0 if it changed too often to be read as of one instant

    def __iter__(self) -> Iterator[wire.Holder]:
        return iter(self.holders)

    def __len__(self) -> int:
        return len(self.holders)

    def __getitem__(self, index: int) -> wire.Holder:
        return self.holders[index]


def _page(engine: Engine, key: bytes, known: int, after: int) -> Steps[wire.Reply]:
    wait = WATCH_WAIT if known else 0

    def build(link: Link, owner: int) -> bytes:
        require_version2(link, "listing holders")
        return wire.encode(b"W", wait * 1000, owner, known, after, text=key)

    until = engine.now() + wait + TRANSPORT_TIMEOUT
    reply, _, _ = yield from engine.call(build, until, timeout=wait + 2, patience=math.inf if wait else 0)
    if reply.op == "B":
        raise Busy(reply.text or "the server has too many watchers, try again later")
    if reply.op == "T":
        raise Unavailable("the server cancelled the watch")
    return reply


def list_holders(engine: Engine, key: bytes, known: int = 0) -> Steps[Holders]:
    """Read all pages. With a known version, wait a while for it to change first."""
    for listing in range(1, MAX_LISTINGS + 1):
        reply = yield from _page(engine, key, known, 0)
        version, holders, known = reply.fields[0], list(reply.holders), 0
        while after := reply.fields[3]:
            reply = yield from _page(engine, key, 0, after)
            if 0 < reply.fields[3] <= after:
                raise Unavailable("the server's pages of holders do not advance")
            holders += reply.holders
            if reply.fields[0] != version:
                version = 0
                if listing < MAX_LISTINGS:
                    break
        if version:
            break
    return Holders(tuple(holders), reply.fields[2], version)


def next_change(engine: Engine, key: bytes, known: int) -> Steps[Holders]:
    """Return the holders once their version differs from known, however long the cluster is unavailable."""
    while True:
        try:
            holders = yield from list_holders(engine, key, known)
            if not known or holders.version != known:
                return holders
        except Unavailable as error:
            engine.log(WARNING if isinstance(error, WrongCluster) else DEBUG, "watch interrupted: %s", error)
            yield from engine.sleep(engine.now() + random.uniform(0.1, 0.2))
