"""Reports a job that keeps its key although it was told to stop (PROTOCOL.md, "warn-after-loss")."""

from logging import WARNING
from typing import TYPE_CHECKING

from .scheduler import Steps

if TYPE_CHECKING:
    from .lease import Lease

MAX_STILL_RENEWED_INTERVAL = 300


def warn_while_renewed(lease: "Lease") -> Steps[None]:
    """Warn at doubling intervals. A job that never returns would otherwise keep others out in silence."""
    engine = lease.engine
    event = "was lost" if lease.lost_reason else "signaled `expiring`"
    since = engine.now()
    interval = lease.renewer.length

    while True:
        yield from engine.sleep(engine.now() + interval)
        renewals_ended = lease.renewer.task.cancelled or lease.released
        if renewals_ended or engine.task.cancelled:
            return

        engine.log(WARNING, "the lock on %r %s %.0f s ago, but is still renewed because the code under it has not "
                   "returned. Make that code return when the lock is lost, or stop this process. After "
                   "`holdfast break`, the next holder would run beside that code",
                   lease.grant.key.decode(), event, engine.now() - since)
        interval = min(2 * interval, MAX_STILL_RENEWED_INTERVAL)
