"""The option at_most (PROTOCOL.md, "maximum-hold")."""

from .lease import Lease
from .scheduler import Steps, Task


def start_maximum_hold(lease: Lease, ends_at: float) -> None:
    """Lose a lock at a fixed time, and end its renewals even under a job that still runs."""
    lease.maximum_at = ends_at
    lease.maximum_timer = lease.engine.start(Task(_end_at_maximum(lease), daemon=True))


def _end_at_maximum(lease: Lease) -> Steps[None]:
    engine = lease.engine
    yield from engine.sleep(lease.maximum_at)
    if engine.task.cancelled:
        return

    lease.end_renewals()
    lease.failure()  # records the loss, unless the release was requested in time
    if lease.lost_reason:
        lease.signal_loss(lease.lost_reason)

    # Stay in engine.leases while the grant may last, so that even a closed client releases it when the job ends.
    yield from engine.sleep(lease.maximum_at + lease.renewal_length)
    lease.forget()
