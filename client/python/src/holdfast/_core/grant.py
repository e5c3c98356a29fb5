"""The requests that name a grant by its token."""

import math
from dataclasses import dataclass
from functools import partial

from ..errors import Indeterminate, NotHeld, Unavailable
from . import wire
from .engine import MAX_ATTEMPT_TIMEOUT, TRANSPORT_TIMEOUT, Engine
from .scheduler import Steps
from .session import Session


def attempt_timeout_for(lease: int) -> float:
    """Return how long a renewal waits for its reply, so that several attempts fit in even the shortest lease."""
    return min(lease / 6, MAX_ATTEMPT_TIMEOUT)


@dataclass(slots=True)
class Grant:
    """A grant on the server, whichever process holds it."""

    engine: Engine
    key: bytes
    token: int
    generation: int  # of the cluster that issued the token
    result: wire.Result | None = None  # of a listed job, which the release reports

    def keep(self, lease: int, until: float, tolerated_delay: float = 0) -> Steps[float]:
        """Renew the grant, and return the time from which the new lease counts."""
        def build(_: Session, owner: int) -> bytes:
            if lease <= wire.MAX_SECONDS_V1:
                return wire.encode_keep(owner, self.key, self.token, lease)
            return wire.encode_keep_ext(owner, self.key, self.token, lease_ms=lease * 1000)

        outcome = yield from self.engine.call(build, until, attempt_timeout=attempt_timeout_for(lease),
                                              generation=self.generation, tolerated_delay=tolerated_delay)
        if isinstance(outcome.reply, wire.NotHeld):
            raise self.not_held()
        return outcome.sent_at

    def release(self, hold_until: float) -> Steps[None]:
        """Release the grant, but keep the key taken until the given time."""
        engine = self.engine

        def build(_: Session, owner: int) -> bytes:
            delay_ms = math.ceil(max(hold_until - engine.now(), 0) * 1000)  # each attempt sends what is left of it
            if self.result:
                return wire.encode_report(owner, self.key, self.token, self.result, delay_ms)
            if delay_ms:
                return wire.encode_release_after(owner, self.key, self.token, delay_ms)
            return wire.encode_release(owner, self.key, self.token)

        engine.task.finishes = True
        outcome = yield from engine.call(build, engine.now() + TRANSPORT_TIMEOUT, generation=self.generation)
        # After a retry, it may be another attempt of this release that has ended the grant.
        if isinstance(outcome.reply, wire.NotHeld) and not outcome.retried:
            raise self.not_held()

    def release_eventually(self, hold_until: float = -math.inf) -> Steps[None]:
        """Like release, but go on in the background after raising for lack of a reply."""
        try:
            yield from self.release(hold_until)
        except (Unavailable, Indeterminate):
            self.engine.background_releases.add(partial(self.release, hold_until))
            raise

    def not_held(self) -> NotHeld:
        return NotHeld(f"token {self.token} does not hold {self.key.decode()!r}")
