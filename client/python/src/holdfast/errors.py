"""The exceptions of this package. Invalid arguments raise ValueError or TypeError instead."""


class Error(Exception):
    """Base class of all holdfast errors."""


class Timeout(Error):
    """The leader has answered that the key stayed taken, and the caller does not hold the lock.

    After a retry, a grant to an earlier attempt that still waits for a disk can keep the key taken for a lease.
    """


class Busy(Error):
    """A queue, the key or the server is full. The lock was not granted."""


class Indeterminate(Error):
    """The request may have been executed. After an acquire, do not enter the critical section."""


class NotHeld(Error):
    """The token is not an active grant: it was released, has expired, or never existed."""


class LockLost(NotHeld):
    """The lock ended before its holder released it."""


class Refused(Error):
    """The request was rejected and not executed. `code` is the protocol's refusal code, or 0 if there is none."""

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class Unsupported(Refused):
    """The nodes are too old for this client."""


class Unavailable(Error):
    """No leader was reached in time. The request was not executed."""


class WrongCluster(Unavailable):
    """A node belongs to another cluster than expected. It was sent no request."""


class Cancelled(Error):
    """The call's CancelToken was cancelled. The lock was not granted, or `once` has recorded no success."""


class Closed(Error):
    """The client is closed."""


class UnknownRun(Error):
    """The leader cannot tell whether the job is complete, so `once` has not run it. Check the job yourself."""


class NotRecorded(Error):
    """The function of `once` has succeeded, but the job may run again, because that was not recorded."""
