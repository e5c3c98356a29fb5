"""Reports a lock whose renewal is overdue or has failed while it is still held."""

from collections.abc import Callable
from logging import DEBUG, INFO, WARNING

from ..errors import Error, Unavailable
from .lease import Lease
from .scheduler import Steps


class Jeopardy:
    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self.cause: Error | None = None  # None while the lock is safe
        self.on_change: Callable[[], object] | None = None  # called in the core

    def enter(self, cause: Error) -> None:
        lease = self._lease
        if self.cause or not lease.is_held():
            return

        self.cause = cause
        left = lease.valid_until - lease.engine.now()
        lease.engine.log(WARNING, "the lock on %r (token %d) is in jeopardy, with %.1f s left: %s",
                         lease.grant.key.decode(), lease.grant.token, left, cause)
        if self.on_change:
            self.on_change()

    def enter_after(self, timeout: float) -> Steps[None]:
        """Report an overdue renewal, unless this task is cancelled in time."""
        engine = self._lease.engine
        yield from engine.sleep(engine.now() + timeout)
        if not engine.task.cancelled:
            self.enter(Unavailable(f"its renewal was not answered within {timeout:.2g} s"))

    def renewed(self) -> None:
        """Log a renewal, and leave jeopardy."""
        safe_again = self.cause is not None
        self.cause = None

        grant = self._lease.grant
        level = INFO if safe_again else DEBUG
        grant.engine.log(level, "renewed the lock on %r (token %d)", grant.key.decode(), grant.token)
        if safe_again and self.on_change:
            self.on_change()
