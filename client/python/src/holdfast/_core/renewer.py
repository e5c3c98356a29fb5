"""The renewals of a lease (PROTOCOL.md, "renew", "renew-after-loss", "renew-until-told" and "minimum-hold")."""

import math

from ..errors import Error, NotHeld, Refused
from .grant import attempt_timeout_for
from .jeopardy import Jeopardy
from .lease import Lease, lease_deadline
from .scheduler import Steps, Task

HOLDER_POLL = 1.0  # between the checks for a lock that was dropped or told to stop, neither of which wakes a task


class Renewer:
    """Renews one lease in the background, and signals its loss when it runs out."""

    def __init__(self, lease: Lease) -> None:
        self.lease = lease
        self._engine = lease.engine
        self.jeopardy = Jeopardy(lease)
        self.minimum_waiter: Task[None] | None = None  # the caller of request_minimum, until that is answered
        self.minimum_refusal: Refused | None = None
        self.task: Task[None] = Task(self._run())

    def request_minimum(self) -> None:
        """Renew now, for long enough to cover the minimum hold, so that the key stays taken if this process dies."""
        self.minimum_waiter = self._engine.task
        self._engine.wake(self.task)

    def renew(self, length: int, until: float, minimum: int = 0, tolerated_delay: float = 0) -> Steps[None]:
        """Renew with this length from now on. A greater minimum applies to this renewal only."""
        lease = self.lease
        asked = max(length, minimum)
        if lease.is_held():
            try:
                sent_at = yield from lease.grant.keep(asked, min(until, lease.maximum_at), tolerated_delay)
            except NotHeld:
                lease.lose("the cluster no longer knows its token; it has expired, or was released or broken")
            else:
                self._apply_renewal(sent_at, length, asked)

        if not lease.is_held():
            raise lease.failure() or NotHeld(f"the lock on {lease.grant.key.decode()!r} was released")

    def _apply_renewal(self, sent_at: float, length: int, asked: int) -> None:
        lease = self.lease
        if lease.failure():  # a reply after the lease deadline does not revive the lock
            return

        # The new lease counts from before the request was sent, and never shortens the previous one.
        lease.renewal_length = length
        lease.renewed_at = sent_at
        lease.valid_until = max(lease.valid_until, lease_deadline(sent_at, asked))

        self._engine.wake(self.task)  # the next renewal is due at another time
        self.jeopardy.renewed()

    def _run(self) -> Steps[None]:
        lease = self.lease
        while not self.task.cancelled and lease.is_held():
            now = self._engine.now()
            renew_at = lease.next_renewal() if lease.renews else math.inf
            if now >= renew_at or self.minimum_waiter:
                yield from self._renew_in_background()
                continue

            lease.group.warn_if_leaked()
            if lease.told_to_stop:  # a renewal within the grace period has saved the lock, but `expiring` stays set
                lease.warn_while_renewed()
            yield min(renew_at, lease.valid_until, now + HOLDER_POLL)

        if lease.lost_reason:
            lease.signal_loss(lease.lost_reason)  # cancels this task unless a job may run under the lock
            # Keep others out while the job still runs, after an outage or a close.
            yield from lease.keep_key(lease.maximum_at, is_needed=lambda: not lease.released)

    def _renew_in_background(self) -> Steps[None]:
        engine = self._engine
        lease = self.lease
        attempt_timeout = attempt_timeout_for(lease.renewal_length)
        tolerated_delay = engine.sessions.tolerated_delay(lease.valid_until - engine.now())
        overdue_after = max(attempt_timeout, tolerated_delay)
        overdue_timer = engine.start(Task(self.jeopardy.enter_after(overdue_after), daemon=True))

        try:
            if self.minimum_waiter:
                yield from self._renew_for_minimum(self.minimum_waiter)
            else:
                yield from self.renew(lease.renewal_length, lease.valid_until, tolerated_delay=tolerated_delay)
        except Error as error:
            self.jeopardy.enter(error)
            # A refusal comes at once, so pause before the next renewal.
            yield from engine.sleep(min(engine.now() + attempt_timeout, lease.valid_until))
        engine.cancel(overdue_timer)

    def _renew_for_minimum(self, waiter: Task[None]) -> Steps[None]:
        lease = self.lease
        left = min(lease.hold_until - self._engine.now(), lease.spec.at_least)
        try:
            yield from self.renew(lease.renewal_length, lease.valid_until, minimum=math.ceil(max(left, 0)))
        except Refused as error:  # asking again and again would lose the lock
            self.minimum_refusal = error

        self.minimum_waiter = None
        self._engine.wake(waiter)
