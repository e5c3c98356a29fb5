"""Whether a lock is held, and how it ends (PROTOCOL.md, section 9 and "Holding a lock")."""

import math
from collections.abc import Callable
from logging import DEBUG, WARNING

from ..errors import Cancelled, Error, LockLost, NotHeld, NotRecorded, Refused
from . import wire
from .engine import TRANSPORT_TIMEOUT, Engine
from .grant import Grant
from .listing import Listing
from .options import Spec
from .record import not_recorded, record_success
from .scheduler import Steps, Task
from .still_renewed import warn_while_renewed

MAX_RENEWAL_INTERVAL = 85  # a holder learns only from a renewal that its lock was broken


def lease_deadline(start: float, lease: int) -> float:
    """Return when a lock counts as lost. The margin allows for clock drift and late timers."""
    max_margin = 0.5 + max(lease - wire.MAX_SECONDS_V1, 0) / 1000
    margin = min(lease / 10, max_margin)
    return start + (lease - margin)


class Group:
    """The leases of one call, and the code that holds them. The loss of one is the loss of all."""

    def __init__(self) -> None:
        self.leases: list[Lease] = []
        self.job: object = None  # the thread or task whose block or function releases them, if there is one
        self.campaigning = False  # that function is a campaign's
        self.listing: Listing | None = None  # set if the cluster lists the job's result
        self.unaware = False  # the caller has to release them, and has not been told of a loss
        self.handle: Callable[[], object] | None = None  # a weak reference to the lock that the caller has to release
        self.loss_signaled = False  # every lease has been marked as lost

    def end_renewals_if_lost(self) -> None:
        """Follow the end of `unaware` or `renews`: the program may now drop a lost lock without releasing it."""
        for lease in self.leases:
            if lease.lost_reason:
                lease.signal_loss(lease.lost_reason)

    def let_expire(self) -> None:
        """End the automatic renewals, so that the keys are free after a lease. The lock stays valid until then."""
        self.handle = None  # dropping the lock no longer leaks it
        for lease in self.leases:
            lease.renews = False
        self.end_renewals_if_lost()

    def warn_if_leaked(self) -> None:
        """Warn once if no code can release the lock. It stays held, because work may depend on it."""
        first = self.leases[0]
        dropped = self.handle is not None and self.handle() is None
        if dropped and not first.released:
            self.handle = None
            keys = ", ".join(repr(lease.grant.key.decode()) for lease in self.leases)
            first.engine.log(WARNING, "the lock on %s was never released, and the program no longer refers to it; it "
                             "is renewed until the client is closed. Use `with client.lock(...)`, which releases it",
                             keys)


class Lease:
    """The client's view of one grant. Once it has ended, it stays ended."""

    def __init__(self, grant: Grant, slot: int, spec: Spec, group: Group, began: float, length: int) -> None:
        self.engine = grant.engine
        self.grant = grant
        self.slot = slot
        self.spec = spec
        self.group = group

        # The validity, which the holder's thread uses too.
        self.valid_until = lease_deadline(began, length)
        self.maximum_at = math.inf  # the end of the maximum hold
        self.lost_reason: str | None = None
        self.told_to_stop = False
        self.released = False  # the release was requested

        # The end. The callbacks run in the core.
        self.hold_until = -math.inf  # the key stays taken until this time, however soon it is released
        self.release_sent = False
        self.listeners: list[Callable[[], object]] = []
        self.on_lost_at_release: Callable[[LockLost], object] | None = None
        self._must_report_end = False

        # The background work, which forget cancels.
        self.renews = True  # every key is renewed until its call has the last one
        self.renewal_length: int = spec.lease
        self.renewed_at = began
        self.maximum_timer: Task[None] | None = None
        self._renewals: Task[None] | None = None
        self._still_renewed_warning: Task[None] | None = None

    def has_token(self, key: bytes, token: int) -> bool:
        return self.grant.token == token and self.grant.key == key

    def failure(self) -> LockLost | None:
        """Return why the lease was lost, if it was. This compares the clock, so it needs no timer."""
        if self.lost_reason is None and not self.released:
            engine = self.engine
            if engine.forked:
                self.lost_reason = "it belongs to the parent process"
            elif engine.fault:
                self.lost_reason = engine.fault
            elif self._reached_maximum():
                self.lost_reason = f"it has reached its maximum hold of {self.spec.at_most:.10g} s"
            elif engine.now() >= self.valid_until:
                self.lost_reason = "its lease was not renewed in time"

        if self.lost_reason is None:
            return None
        return LockLost(f"lost the lock on {self.grant.key.decode()!r}: {self.lost_reason}")

    def _reached_maximum(self) -> bool:
        """Report whether the maximum hold has ended, and the lease had not run out before."""
        return self.maximum_at <= self.valid_until and self.maximum_at <= self.engine.now()

    def is_held(self) -> bool:
        return not self.released and not self.failure()

    def expiring(self) -> bool:
        """Report whether the holder has to stop. A later renewal does not undo that."""
        lost = self.failure() is not None
        in_grace_period = not self.released and self.engine.now() >= self.valid_until - self.spec.grace
        if lost or in_grace_period:
            self.told_to_stop = True
        return self.told_to_stop

    def end_job(self, raised: BaseException | None) -> Error | None:
        """Decide the result that the release of a listed job reports (rule once-result). The first call counts.

        Return the error with which `once` has to end if its function has raised none, and yet it is no success.
        """
        listing = self.group.listing
        if listing is None or listing.ended_at is not None or self.released:
            return None
        listing.ended_at = self.engine.now()

        key = self.grant.key
        error: Error | None = self.failure()
        # sys.exit(0) is no success either. Handlers of SIGTERM call it, so a job that was cut off would be recorded as
        # complete, and no machine would finish it.
        interrupted = raised is not None and not isinstance(raised, Exception)
        if listing.ended_at >= self.maximum_at:
            self.grant.result = wire.Result.OVERRAN
        elif error or self.told_to_stop:
            self.grant.result = wire.Result.LOST
            error = error or LockLost(f"the job {key.decode()!r} was told to stop, because its lease was about to "
                                      "expire, so its run does not count as a success")
        elif interrupted or listing.is_cancelled():
            self.grant.result = wire.Result.STOPPED
            error = Cancelled(f"the job {key.decode()!r} was cancelled, so its run does not count as a success")
        else:
            self.grant.result = wire.Result.SUCCEEDED if raised is None else wire.Result.FAILED
        return error if self.spec.period and raised is None else None

    def awaits_result(self) -> bool:
        """Report whether the job of `once` is running under it."""
        listing = self.group.listing
        return self.spec.period > 0 and listing is not None and listing.ended_at is None

    def must_record(self) -> bool:
        """Report whether the release has to record the success of a job under `once`."""
        return self.spec.period > 0 and self.grant.result is wire.Result.SUCCEEDED

    def give_up(self, hold_until: float = -math.inf) -> None:
        """Stop considering the lock held, because its release was requested."""
        self.hold_until = max(self.hold_until, hold_until)
        self.failure()  # records a loss that came before the release
        self.released = True

    def hold(self, renewals: Task[None]) -> None:
        """Register the lease, and start its renewals."""
        self._must_report_end = True
        self.engine.leases.add(self)
        self._renewals = self.engine.start(renewals)

    def next_renewal(self) -> float:
        return self.renewed_at + min(self.renewal_length / 3, MAX_RENEWAL_INTERVAL)

    def keep_key(self, ends_at: float, is_needed: Callable[[], bool]) -> Steps[None]:
        """Renew the grant of a lock that is no longer held, through any outage. That does not make it valid again."""
        engine = self.engine
        while is_needed() and not engine.task.cancelled and engine.now() < ends_at:
            if engine.now() < self.next_renewal():
                yield self.next_renewal()
                continue

            until = min(engine.now() + TRANSPORT_TIMEOUT, ends_at)
            try:
                self.renewed_at = yield from self.grant.keep(self.renewal_length, until)
            except NotHeld:
                self.forget()
                return
            except Error:
                yield from engine.sleep(min(engine.now() + self.renewal_length / 6, until))

    def lose(self, reason: str) -> None:
        """End a grant that cannot be renewed any more."""
        self.forget()
        self.signal_loss(reason)

    def client_closed(self) -> None:
        """Lose the lock as in an outage: the grant of a job that still runs goes on being renewed."""
        if self._renewals:
            self._renewals.daemon = True  # closing neither cancels it nor waits for it
        self.group.unaware = False
        self.signal_loss("the client was closed")

    def signal_loss(self, reason: str) -> None:
        """Mark all leases of the group as lost, and tell their holder."""
        # Each lease may find the loss by itself. Only the first has to tell the others.
        leases = [self] if self.group.loss_signaled else self.group.leases
        self.group.loss_signaled = True
        for lease in leases:
            if not lease.released and lease.lost_reason is None:
                lease.lost_reason = reason if lease is self else f"{self.grant.key.decode()!r} was lost: {reason}"
            if not lease._renewed_for_job():
                lease.forget()
            lease._report_end()
            lease.warn_while_renewed()

    def _renewed_for_job(self) -> bool:
        """Report whether the renewals outlast a loss, because a job may still be running."""
        may_have_job = bool(self.group.job) or self.group.unaware
        return may_have_job and self.renews

    def warn_while_renewed(self) -> None:
        """Start the warnings about a job that was told to stop. Later calls do nothing."""
        still_renewed = self._renewed_for_job() and self in self.engine.leases
        if not still_renewed or self._still_renewed_warning:
            return

        event = "was lost" if self.lost_reason else "signaled `expiring`"
        warnings = warn_while_renewed(self.grant, event, self.renewal_length, self._renewals_ended)
        self._still_renewed_warning = self.engine.start(Task(warnings, daemon=True))

    def _renewals_ended(self) -> bool:
        return self._renewals is None or self._renewals.cancelled or self.released

    def end_renewals(self) -> None:
        if self._renewals:
            self.engine.cancel(self._renewals)

    def forget(self) -> None:
        """Unregister the lease, and end its renewals and timers."""
        self.engine.leases.discard(self)
        self.end_renewals()
        if self._still_renewed_warning:
            self.engine.cancel(self._still_renewed_warning)
        if self.maximum_timer:
            self.engine.cancel(self.maximum_timer)

    def _report_end(self) -> None:
        if not self._must_report_end:
            return
        self._must_report_end = False

        if self.lost_reason:
            unexpected = self.renews and not self.engine.closing
            self.engine.log(WARNING if unexpected else DEBUG, "%s (token %d)", self.failure(), self.grant.token)
        for listener in self.listeners.copy():  # other threads add and remove listeners
            listener()

    def release(self, hold_until: float) -> Steps[None]:
        self.give_up()
        self.forget()
        self._report_end()
        if self.release_sent and self.must_record():  # closing has overtaken the caller, who cannot see the outcome
            raise not_recorded(self.grant.key, "the client was closed")
        if self.release_sent:
            return

        self.release_sent = True
        try:
            if self.group.listing and self.must_record():
                yield from self._record(self.group.listing)
            else:
                yield from self.grant.release_eventually(hold_until)
        except NotHeld as error:
            self.told_to_stop = True  # a campaign goes on, as if a renewal had found the loss
            if self.on_lost_at_release:
                self.on_lost_at_release(_lost_before_release(error))
            raise

    def _record(self, listing: Listing) -> Steps[None]:
        """Release by recording the success. Until then, the key has to keep the waiters from repeating the job."""
        engine = self.engine
        renewals = engine.start(Task(self.keep_key(math.inf, is_needed=lambda: True), daemon=True))
        try:
            was_gone = yield from record_success(self.grant, listing)
        except NotRecorded as error:
            engine.log(WARNING, "%s", error)  # the caller may have left
            release = engine.start(Task(self.grant.release_eventually()))
            release.finishes = True
            raise
        finally:
            engine.cancel(renewals)

        if was_gone and engine.now() < self.valid_until:  # so it has not expired, but was broken
            raise NotHeld(f"{self.grant.not_held()}; the job's success is recorded, but another run may have begun")

    def discard(self, used: bool = False) -> None:
        """Release in the background. For a grant that no caller used, do so without delay."""
        if self.spec.listed and not used:
            self.grant.result = wire.Result.NOT_STARTED
        else:
            self.end_job(GeneratorExit())  # a job that has no result yet is cut off
        self.give_up()
        task = Task(self.release(self.hold_until if used else -math.inf))
        task.finishes = True
        self.engine.start(task)


def release_all(engine: Engine, leases: list[Lease]) -> Steps[None]:
    """Release leases concurrently, and raise the error that matters most to their holder."""
    caller = engine.task
    caller.finishes = True

    errors: list[Exception] = []
    if len(leases) == 1:  # the common case needs no further task
        try:
            yield from leases[0].release(leases[0].hold_until)
        except Error as error:
            errors.append(error)
    else:
        tasks = [Task(lease.release(lease.hold_until), on_done=lambda: engine.wake(caller)) for lease in leases]
        for task in tasks:
            engine.start(task)
        for task in tasks:
            while not task.done:
                yield math.inf
        errors = [task.error for task in tasks if task.error]

    if errors:
        raise _most_important(errors)


def _most_important(errors: list[Exception]) -> Exception:
    """A loss puts the work in doubt, and a refusal leaves a key taken. An unanswered release is repeated."""
    for error in errors:
        if isinstance(error, NotHeld):
            return _lost_before_release(error)
    for error in errors:
        if isinstance(error, Refused):
            return error
    return errors[0]


def _lost_before_release(answer: NotHeld) -> LockLost:
    return LockLost(f"lost the lock before its release: {answer}")
