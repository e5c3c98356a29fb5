"""Whether a lock is held, and how it ends (PROTOCOL.md, section 9 and "Holding a lock")."""

import math
from collections.abc import Callable
from logging import DEBUG, WARNING

from ..errors import Error, LockLost, NotHeld, Refused
from .engine import Engine
from .grant import Grant
from .jeopardy import Jeopardy
from .maximum import MaximumHold
from .options import Spec
from .renewer import Renewer, lease_deadline
from .scheduler import Steps, Task
from .still_renewed import warn_while_renewed


class Group:
    """The leases of one call, and the code that holds them. The loss of one is the loss of all."""

    def __init__(self) -> None:
        self.leases: list[Lease] = []
        self.job: object = None  # the thread or task whose block or function releases them, if there is one
        self.campaigning = False  # that function is a campaign's
        self.unaware = False  # the caller has to release them, and has not been told of a loss
        self.handle: Callable[[], object] | None = None  # a weak reference to the lock that the caller has to release

    def end_renewals_if_lost(self) -> None:
        """Follow the end of `unaware`: the program may now drop a lost lock without releasing it."""
        for lease in self.leases:
            if lease.lost_reason:
                lease.signal_loss(lease.lost_reason)
                return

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
        self.lost_reason: str | None = None
        self.told_to_stop = False
        self.released = False  # the release was requested

        # The end. The callbacks run in the core.
        self.hold_until = -math.inf  # the key stays taken until this time, however soon it is released
        self.release_sent = False
        self.listeners: list[Callable[[], object]] = []
        self.on_lost_at_release: Callable[[LockLost], object] | None = None
        self._must_report_end = False

        self.renewer = Renewer(self, began)
        self.jeopardy = Jeopardy(self)
        self.maximum: MaximumHold | None = None
        self._still_renewed_warning: Task[None] | None = None

    @property
    def maximum_at(self) -> float:
        """The end of the maximum hold."""
        return self.maximum.ends_at if self.maximum else math.inf

    def failure(self) -> LockLost | None:
        """Return why the lease was lost, if it was. This compares the clock, so it needs no timer."""
        if self.lost_reason is None and not self.released:
            engine = self.engine
            if engine.forked:
                self.lost_reason = "it belongs to the parent process"
            elif engine.fault:
                self.lost_reason = engine.fault
            elif self.maximum and self.maximum.has_ended_lock():
                self.lost_reason = f"it has reached its maximum hold of {self.spec.at_most:.10g} s"
            elif engine.now() >= self.valid_until:
                self.lost_reason = "its lease was not renewed in time" + engine.expiry_hint

        if self.lost_reason is None:
            return None
        return LockLost(f"lost the lock on {self.grant.key.decode()!r}: {self.lost_reason}")

    def is_held(self) -> bool:
        return not self.released and not self.failure()

    def expiring(self) -> bool:
        """Report whether the holder has to stop. A later renewal does not undo that."""
        lost = self.failure() is not None
        in_grace_period = not self.released and self.engine.now() >= self.valid_until - self.spec.grace
        if lost or in_grace_period:
            self.told_to_stop = True
        return self.told_to_stop

    def give_up(self, hold_until: float = -math.inf) -> None:
        """Stop considering the lock held, because its release was requested."""
        self.hold_until = max(self.hold_until, hold_until)
        self.failure()  # records a loss that came before the release
        self.released = True

    def hold(self) -> None:
        """Register the lease, and start its renewals."""
        self._must_report_end = True
        self.engine.leases.add(self)
        self.engine.start(self.renewer.task)

    def lose(self, reason: str) -> None:
        """End a grant that cannot be renewed any more."""
        self.forget()
        self.signal_loss(reason)

    def client_closed(self) -> None:
        """Lose the lock as in an outage: the grant of a job that still runs goes on being renewed."""
        self.renewer.task.daemon = True  # closing neither cancels it nor waits for it
        self.group.unaware = False
        self.signal_loss("the client was closed")

    def signal_loss(self, reason: str) -> None:
        """Mark all leases of the group as lost, and tell their holder."""
        for lease in self.group.leases:
            if not lease.released and lease.lost_reason is None:
                lease.lost_reason = reason if lease is self else f"{self.grant.key.decode()!r} was lost: {reason}"
            if not lease._renewed_for_job():
                lease.forget()
            lease._report_end()
            lease.warn_while_renewed()

    def _renewed_for_job(self) -> bool:
        """Report whether the renewals outlast a loss, because a job may still be running."""
        may_have_job = bool(self.group.job) or self.group.unaware
        return may_have_job and self.renewer.renews

    def warn_while_renewed(self) -> None:
        """Start the warnings about a job that was told to stop. Later calls do nothing."""
        still_renewed = self._renewed_for_job() and self in self.engine.leases
        if still_renewed and not self._still_renewed_warning:
            self._still_renewed_warning = self.engine.start(Task(warn_while_renewed(self), daemon=True))

    def forget(self) -> None:
        """Unregister the lease, and end its renewals and timers."""
        self.engine.leases.discard(self)
        self.engine.cancel(self.renewer.task)
        if self._still_renewed_warning:
            self.engine.cancel(self._still_renewed_warning)
        if self.maximum:
            self.engine.cancel(self.maximum.task)

    def _report_end(self) -> None:
        if not self._must_report_end:
            return
        self._must_report_end = False

        if self.lost_reason:
            unexpected = self.renewer.renews and not self.engine.closing
            self.engine.log(WARNING if unexpected else DEBUG, "%s (token %d)", self.failure(), self.grant.token)
        for listener in self.listeners.copy():  # other threads add and remove listeners
            listener()

    def release(self, hold_until: float) -> Steps[None]:
        self.give_up()
        self.forget()
        self._report_end()
        if self.release_sent:
            return

        self.release_sent = True
        try:
            yield from self.grant.release_eventually(hold_until)
        except NotHeld as error:
            self.told_to_stop = True  # a campaign goes on, as if a renewal had found the loss
            if self.on_lost_at_release:
                self.on_lost_at_release(_lost_before_release(error))
            raise

    def discard(self, used: bool = False) -> None:
        """Release in the background. For a grant that no caller used, do so without delay."""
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
        while not all(task.done for task in tasks):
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
