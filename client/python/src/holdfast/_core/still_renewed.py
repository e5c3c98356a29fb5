"""Reports a job that keeps its key although it was told to stop (PROTOCOL.md, "warn-after-loss")."""

from collections.abc import Callable
from logging import WARNING

from .grant import Grant
from .scheduler import Steps

MAX_STILL_RENEWED_INTERVAL = 300


def warn_while_renewed(grant: Grant, event: str, interval: float, renewals_ended: Callable[[], bool]) -> Steps[None]:
    """Warn at doubling intervals. A job that never returns would otherwise keep others out in silence."""
    engine = grant.engine
    since = engine.now()

    while True:
        yield from engine.sleep(engine.now() + interval)
        if renewals_ended() or engine.task.cancelled:
            return

        engine.log(WARNING, "the lock on %r %s %.0f s ago, but is still renewed because the code under it has not "
                   "returned. Make that code return when the lock is lost, or stop this process. After "
                   "`holdfast break`, the next holder would run beside that code",
                   grant.key.decode(), event, engine.now() - since)
        interval = min(2 * interval, MAX_STILL_RENEWED_INTERVAL)
