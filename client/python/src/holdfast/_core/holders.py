"""Listing and watching the holders of a key (PROTOCOL.md, section 12)."""

import math
import random
from collections.abc import Iterator
from dataclasses import dataclass
from logging import DEBUG, WARNING

from ..errors import Busy, Unavailable, WrongCluster
from . import wire
from .engine import TRANSPORT_TIMEOUT, Engine
from .options import DEFAULT_LEASE
from .scheduler import Steps
from .session import Session

WATCH_WAIT = 30  # of one request
MAX_LISTINGS = 3  # attempts to read all pages without a change between them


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


def _page(engine: Engine, key: bytes, known: int, after: int) -> Steps[wire.Page]:
    wait = WATCH_WAIT if known else 0

    def build(_: Session, owner: int) -> bytes:
        return wire.encode_holders(owner, key, wait_ms=wait * 1000, holders_version=known, after=after)

    until = engine.now() + wait + TRANSPORT_TIMEOUT
    outcome = yield from engine.call(build, until, attempt_timeout=wait + 2, tolerated_delay=math.inf if wait else 0)
    if isinstance(outcome.reply, wire.Page):
        return outcome.reply
    if isinstance(outcome.reply, wire.Busy):
        raise Busy(outcome.reply.cause or "the server has too many watchers, try again later")
    raise Unavailable("the server cancelled the watch")


def own_lease(engine: Engine, key: bytes, token: int) -> Steps[int]:
    """Return the lease of a grant in seconds, or the default if the leader does not list it (rule own-lease).

    A page may be stale, so a missing token does not prove that the grant has ended.
    """
    page = yield from _page(engine, key, known=0, after=token - 1)
    lease_ms = page.lease_ms.get(token)
    return math.ceil(lease_ms / 1000) if lease_ms else DEFAULT_LEASE


def list_holders(engine: Engine, key: bytes, known: int = 0) -> Steps[Holders]:
    """Read all pages. With a known version, wait a while for it to change first."""
    for _ in range(MAX_LISTINGS - 1):
        holders = yield from _read_pages(engine, key, known, stop_at_change=True)
        if holders.version:
            return holders
        known = 0  # the wait is over
    return (yield from _read_pages(engine, key, known, stop_at_change=False))


def _read_pages(engine: Engine, key: bytes, known: int, stop_at_change: bool) -> Steps[Holders]:
    """Return the holders, with version 0 if they have changed between two pages."""
    page = yield from _page(engine, key, known, after=0)
    version = page.holders_version
    holders = list(page.holders)

    while page.next:
        after = page.next
        page = yield from _page(engine, key, known=0, after=after)
        if 0 < page.next <= after:
            raise Unavailable("the server's pages of holders do not advance")

        holders += page.holders
        if page.holders_version != version:
            version = 0
            if stop_at_change:
                break
    return Holders(tuple(holders), page.waiters, version)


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
