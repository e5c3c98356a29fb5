"""Validity, renewal and release of a grant (PROTOCOL.md, section 9 and "Holding a lock")."""

import math
from collections.abc import Callable
from functools import partial
from logging import DEBUG, INFO, WARNING

from ..errors import Error, Indeterminate, LockLost, NotHeld, Refused, Unavailable
from . import wire
from .engine import TRANSPORT_TIMEOUT, Engine, require_version2
from .link import Link
from .options import Spec
from .scheduler import Steps, Task

MAX_WARNING_INTERVAL = 300


def usable(lease: int) -> float:
    """Return how much of a lease the client relies on. The rest allows for clock drift and late timers."""
    return lease - min(lease / 10, 0.5 + max(lease - wire.MAX_SECONDS_V1, 0) / 1000)


def renew(engine: Engine, key: bytes, token: int, lease: int, until: float, generation: int,
          patience: float = 0) -> Steps[float]:
    """Renew a grant, and return the time from which the new lease counts."""
    def build(link: Link, owner: int) -> bytes:
        if lease <= wire.MAX_SECONDS_V1:
            return wire.encode(b"K", lease, owner, token, text=key)
        require_version2(link, "a lease over 255 s")
        return wire.encode(b"L", lease * 1000, owner, token, text=key)

    reply, sent_at, _ = yield from engine.call(build, until, timeout=min(lease / 6, 1), generation=generation,
                                               patience=patience)
    if reply.op == "N":
        raise NotHeld(f"token {token} does not hold {key.decode()!r}")
    return sent_at


def release(engine: Engine, key: bytes, token: int, generation: int, taken_until: float = -math.inf) -> Steps[None]:
    """Release a grant, but keep the key taken until the given time."""
    def build(link: Link, owner: int) -> bytes:
        delay = taken_until - engine.now()
        if delay <= 0:
            return wire.encode(b"R", owner, token, text=key)
        require_version2(link, "a delayed release")
        return wire.encode(b"D", math.ceil(delay * 1000), owner, token, text=key)

    engine.task.finishes = True
    until = engine.now() + TRANSPORT_TIMEOUT
    reply, _, repeated = yield from engine.call(build, until, generation=generation)
    if reply.op == "N" and not repeated:
        raise NotHeld(f"token {token} does not hold {key.decode()!r}")


def release_eventually(engine: Engine, key: bytes, token: int, generation: int,
                       taken_until: float = -math.inf) -> Steps[None]:
    """Like release, but go on in the background after raising for lack of a reply."""
    attempt = partial(release, engine, key, token, generation, taken_until)
    try:
        yield from attempt()
    except (Unavailable, Indeterminate):
        engine.backlog.add(attempt)
        raise


def _lost_before_release(answer: NotHeld) -> LockLost:
    return LockLost(f"lost the lock before its release: {answer}")


class Lease:
    """The client's view of one grant. Once it has ended, it stays ended."""

    def __init__(self, engine: Engine, key: bytes, token: int, slot: int, spec: Spec, began: float) -> None:
        self.engine = engine
        self.key = key
        self.token = token
        self.slot = slot
        self.spec = spec
        self.length = spec.lease
        self.generation = engine.generation
        self.renewed_at = began
        self.valid_until = began + usable(spec.lease)
        self.taken_until = -math.inf  # the key stays taken until this time, however soon it is released
        self.held_until = math.inf  # the end of the maximum hold
        self.automatic = True  # it is renewed in the background, as all are until the call has its last key
        self.extending: Task[None] | None = None  # the call that asked for an extension, until that is answered
        self.refusal: Refused | None = None  # of the extension
        self.group = [self]  # the loss of one key is the loss of all
        self.listeners: list[Callable[[], object]] = []  # called in the core when it has ended
        self.jeopardy: Error | None = None  # why a renewal is overdue
        self.on_jeopardy: Callable[[], object] = lambda: None  # called in the core when that begins or ends
        self.on_lost_at_release: Callable[[LockLost], object] = lambda _: None  # called in the core
        self.runner: object = None  # the thread or task whose block or function releases it
        self.leading = False  # that function is a campaign's
        self.handle: Callable[[], object] | None = None  # a weak reference to the lock that the caller has to release
        self.released = False
        self.warned = False
        self._reason: str | None = None
        self._held = False  # its end has yet to be reported
        self.release_sent = False
        self._keeper = Task(self._keep())
        self._overrun_warner: Task[None] | None = None
        self._hold_limiter: Task[None] | None = None

    def failure(self) -> LockLost | None:
        """Return why the lease was lost, if it was. This compares the clock, so it needs no timer."""
        if self._reason is None and not self.released:
            if self.engine.forked:
                self._reason = "it belongs to the parent process"
            elif self.engine.fault:
                self._reason = self.engine.fault
            elif self.held_until <= min(self.engine.now(), self.valid_until):
                self._reason = f"it has reached its maximum hold of {self.spec.at_most:.10g} s"
            elif self.engine.now() >= self.valid_until:
                self._reason = "its lease was not renewed in time" + self.engine.expiry_hint
        return None if self._reason is None else LockLost(f"lost the lock on {self.key.decode()!r}: {self._reason}")

    def expiring(self) -> bool:
        """Report whether the holder has to stop."""
        if self.failure() or not self.released and self.engine.now() >= self.valid_until - self.spec.grace:
            self.warned = True
        return self.warned

    def give_up(self, not_before: float = -math.inf) -> None:
        """Stop considering the lock held, because its release was requested."""
        self.taken_until = max(self.taken_until, not_before)
        self.failure()
        self.released = True

    def hold(self) -> None:
        self._held = True
        self.engine.leases.add(self)
        self.engine.start(self._keeper)

    def extend(self) -> None:
        """Renew now, for long enough to reach taken_until, so that the key stays taken if this process dies."""
        self.extending = self.engine.task
        self.engine.wake(self._keeper)

    def limit_hold(self, until: float) -> None:
        """Lose the lock at this time, and renew it no more, even under a block that still runs."""
        self.held_until = until
        self._hold_limiter = self.engine.start(Task(self._end_at_maximum_hold(), daemon=True))

    def _end_at_maximum_hold(self) -> Steps[None]:
        engine = self.engine
        yield from engine.sleep(self.held_until)
        if engine.task.cancelled:
            return
        engine.cancel(self._keeper)
        if self.failure() and self._reason:
            self._signal_loss(self._reason)
        # Stay in engine.leases while the grant may last, so that even a closed client releases it when the block ends.
        yield from engine.sleep(self.held_until + self.length)
        self._stop_renewing()

    def lose(self, reason: str) -> None:
        """End a grant that cannot be renewed any more."""
        self._stop_renewing()
        self._signal_loss(reason)

    def client_closed(self) -> None:
        """Lose the lock as in an outage: the grant of a block that still runs goes on being renewed."""
        self._keeper.daemon = True  # closing neither cancels it nor waits for it
        self._signal_loss("the client was closed")

    def _signal_loss(self, reason: str) -> None:
        for lease in self.group:
            if not lease.released and lease._reason is None:
                lease._reason = reason if lease is self else f"{self.key.decode()!r} was lost: {reason}"
            if not (lease.runner and lease.automatic):
                lease._stop_renewing()
            lease._report_end()
            lease._watch_overrun()

    def _stop_renewing(self) -> None:
        self.engine.leases.discard(self)
        for task in self._keeper, self._overrun_warner, self._hold_limiter:
            if task:
                self.engine.cancel(task)

    def _report_end(self) -> None:
        if self._held:
            self._held = False
            if self._reason:
                unexpected = self.automatic and not self.engine.closing
                self.engine.log(WARNING if unexpected else DEBUG, "%s (token %d)", self.failure(), self.token)
            for listener in self.listeners[:]:
                listener()

    def renew(self, length: int, until: float, once: int = 0, patience: float = 0) -> Steps[None]:
        """Renew with this length from now on. `once` is a greater length for this renewal only."""
        asked = max(length, once)
        until = min(until, self.held_until)
        if not self.failure() and not self.released:
            try:
                sent_at = yield from renew(self.engine, self.key, self.token, asked, until, self.generation, patience)
            except NotHeld:
                self.lose("the cluster no longer knows its token; it has expired, or was released or broken")
            else:
                if not self.failure():
                    self.length, self.renewed_at = length, sent_at
                    self.valid_until = max(self.valid_until, sent_at + usable(asked))
                    self.engine.wake(self._keeper)
                    self._renewed()
        if self.failure() or self.released:
            raise self.failure() or NotHeld(f"the lock on {self.key.decode()!r} was released")

    def _renewed(self) -> None:
        safe_again, self.jeopardy = self.jeopardy is not None, None
        level = INFO if safe_again else DEBUG
        self.engine.log(level, "renewed the lock on %r (token %d)", self.key.decode(), self.token)
        if safe_again:
            self.on_jeopardy()

    def _endanger(self, why: Error) -> None:
        if self.jeopardy is None and not self.released and not self.failure():
            self.jeopardy = why
            self.engine.log(WARNING, "the lock on %r (token %d) is in jeopardy, with %.1f s left: %s",
                            self.key.decode(), self.token, self.valid_until - self.engine.now(), why)
            self.on_jeopardy()

    def _watch_renewal(self, patience: float) -> Steps[None]:
        yield from self.engine.sleep(self.engine.now() + patience)
        if not self.engine.task.cancelled:
            self._endanger(Unavailable(f"its renewal was not answered within {patience:.2g} s"))

    def _report_leak(self) -> None:
        """Warn once if no code can release the lock. It stays held, because work may depend on it."""
        if self.handle and self.handle() is None and not self.released:
            self.handle = None
            self.engine.log(WARNING, "the lock on %s was never released, and the program no longer refers to it; it is "
                            "renewed until the client is closed. Use `with client.lock(...)`, which releases it",
                            ", ".join(repr(lease.key.decode()) for lease in self.group))

    def _watch_overrun(self) -> None:
        """Start the warnings about a block that was told to stop, because it keeps the key for as long as it runs."""
        renewed_for_block = self.runner and self.automatic and self in self.engine.leases
        if renewed_for_block and not self._overrun_warner:
            self._overrun_warner = self.engine.start(Task(self._warn_of_overrun(), daemon=True))

    def _warn_of_overrun(self) -> Steps[None]:
        engine = self.engine
        key = self.key.decode()
        event = "was lost" if self._reason else "signaled `expiring`"
        since = engine.now()
        interval = self.length
        while True:
            yield from engine.sleep(engine.now() + interval)
            if self._keeper.cancelled or engine.task.cancelled or self.released:
                return
            engine.log(WARNING, "the lock on %r %s %.0f s ago, but is still renewed because the code under it has not "
                       "returned. Make that code return when the lock is lost, stop this process, or run "
                       "`holdfast break` on the key", key, event, engine.now() - since)
            interval = min(2 * interval, MAX_WARNING_INTERVAL)

    def _renewal_due(self) -> float:
        return self.renewed_at + min(self.length / 3, 85)

    def _keep(self) -> Steps[None]:
        engine = self.engine
        while not self.released and not self._keeper.cancelled and not self.failure():
            renew_at = self._renewal_due() if self.automatic else math.inf
            if engine.now() < renew_at and not self.extending:
                self._report_leak()
                if self.warned:  # a renewal within the grace period has saved the lock, but `expiring` stays set
                    self._watch_overrun()
                yield min(renew_at, self.valid_until, engine.now() + 1)
                continue
            timeout = min(self.length / 6, 1)
            patience = engine.sessions.renewal_patience(self.valid_until - engine.now())
            watcher = engine.start(Task(self._watch_renewal(max(timeout, patience)), daemon=True))
            try:
                if self.extending:
                    yield from self._extend(self.extending)
                else:
                    yield from self.renew(self.length, self.valid_until, patience=patience)
            except Error as error:
                self._endanger(error)
                yield from engine.sleep(min(engine.now() + timeout, self.valid_until))
            engine.cancel(watcher)
        if self._reason:
            self._signal_loss(self._reason)
            yield from self._renew_after_loss()

    def _renew_after_loss(self) -> Steps[None]:
        """Keep others out while the block still runs, after an outage or a close. The lock stays lost."""
        engine = self.engine
        while not self.released and not self._keeper.cancelled and engine.now() < self.held_until:
            if engine.now() < self._renewal_due():
                yield self._renewal_due()
                continue
            until = min(engine.now() + TRANSPORT_TIMEOUT, self.held_until)
            try:
                self.renewed_at = yield from renew(engine, self.key, self.token, self.length, until, self.generation)
            except NotHeld:
                self._stop_renewing()
            except Error:
                yield from engine.sleep(min(engine.now() + self.length / 6, until))

    def _extend(self, caller: Task[None]) -> Steps[None]:
        rest = min(self.taken_until - self.engine.now(), self.spec.at_least)
        try:
            yield from self.renew(self.length, self.valid_until, once=math.ceil(max(rest, 0)))
        except Refused as error:
            self.refusal = error
        self.extending = None
        self.engine.wake(caller)

    def release(self, taken_until: float) -> Steps[None]:
        self.give_up()
        self._stop_renewing()
        self._report_end()
        if not self.release_sent:
            self.release_sent = True
            try:
                yield from release_eventually(self.engine, self.key, self.token, self.generation, taken_until)
            except NotHeld as error:
                self.warned = True  # a campaign goes on, as if a renewal had found the loss
                self.on_lost_at_release(_lost_before_release(error))
                raise

    def discard(self, used: bool = False) -> None:
        """Release in the background. For a grant that no caller used, do so without delay."""
        self.give_up()
        steps = self.release(self.taken_until if used else -math.inf)
        self.engine.start(Task(steps)).finishes = True


def release_all(engine: Engine, leases: list[Lease]) -> Steps[None]:
    """Release leases concurrently, and raise the error that matters most to their holder."""
    me = engine.task
    me.finishes = True
    errors: list[Exception] = []
    if len(leases) == 1:  # the common case needs no further task
        try:
            yield from leases[0].release(leases[0].taken_until)
        except Error as error:
            errors.append(error)
    else:
        tasks = [engine.start(Task(lease.release(lease.taken_until), lambda: engine.wake(me))) for lease in leases]
        while not all(task.done for task in tasks):
            yield math.inf
        errors = [task.error for task in tasks if task.error]
    if errors:
        worst = max(errors, key=lambda e: (isinstance(e, NotHeld), isinstance(e, Refused)))
        raise _lost_before_release(worst) if isinstance(worst, NotHeld) else worst
