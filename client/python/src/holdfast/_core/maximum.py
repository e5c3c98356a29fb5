"""The option at_most (PROTOCOL.md, "maximum-hold")."""

from typing import TYPE_CHECKING

from .scheduler import Steps, Task

if TYPE_CHECKING:
    from .lease import Lease


class MaximumHold:
    """Loses a lock at a fixed time, and ends its renewals even under a job that still runs."""

    def __init__(self, lease: "Lease", ends_at: float) -> None:
        self._lease = lease
        self.ends_at = ends_at
        self.task = lease.engine.start(Task(self._run(), daemon=True))

    def has_ended_lock(self) -> bool:
        """Report whether the limit has been reached, and the lease had not run out before."""
        return self.ends_at <= min(self._lease.engine.now(), self._lease.valid_until)

    def _run(self) -> Steps[None]:
        lease = self._lease
        engine = lease.engine
        yield from engine.sleep(self.ends_at)
        if self.task.cancelled:
            return

        engine.cancel(lease.renewer.task)
        lease.failure()  # records the loss, unless the release was requested in time
        if lease.lost_reason:
            lease.signal_loss(lease.lost_reason)

        # Stay in engine.leases while the grant may last, so that even a closed client releases it when the job ends.
        yield from engine.sleep(self.ends_at + lease.renewer.length)
        lease.forget()
