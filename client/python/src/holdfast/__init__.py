"""The client for holdfast, a replicated lock service.

    with holdfast.Client.from_env() as client:
        with client.lock("nightly-report", wait=30, lease=15) as lock:
            write_report(fencing_token=lock.token)

holdfast.aio has the same API for asyncio.
"""

lazy from . import aio  # on demand, because importing asyncio is slow
from ._common import CancelToken, LockOptions
from ._core.holders import Holders
from ._core.wire import Holder
from ._hooks import Hooks
from ._once import OnceResult
from ._threads import Client, Lock, MultiLock, Signal
from .errors import (Busy, Cancelled, Closed, Error, Indeterminate, LockLost, NotHeld, NotRecorded, Refused, Timeout,
                     Unavailable, UnknownRun, Unsupported, WrongCluster)

__all__ = [
    "Busy", "CancelToken", "Cancelled", "Client", "Closed", "Error", "Holder", "Holders", "Hooks", "Indeterminate",
    "Lock", "LockLost", "LockOptions", "MultiLock", "NotHeld", "NotRecorded", "OnceResult", "Refused", "Signal",
    "Timeout", "Unavailable", "UnknownRun", "Unsupported", "WrongCluster", "aio",
]
