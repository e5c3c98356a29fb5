"""A tooz driver for locks, with URLs such as holdfast://10.0.0.1,10.0.0.2,10.0.0.3?prefix=cinder/&lease=30.

The HOLDFAST_ variables supply the credentials, and the endpoints if the URL has none.
"""

import logging
import math
import os
import threading
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Self
from urllib.parse import SplitResult, quote

import tooz
from tooz import coordination, locking, utils

import holdfast

__all__ = ["HoldfastDriver", "HoldfastLock"]

LONGEST_WAIT = 24 * 3600  # of one request, in seconds
SHORT_WAIT = 1  # can end before a healthy client has sent its request, whereas a wait of 0 is always sent
RETRY_PAUSE = 0.2  # a full server answers Busy at once

log = logging.getLogger(__name__)


@contextmanager
def tooz_errors() -> Generator[None]:
    try:
        yield
    except (holdfast.Unavailable, holdfast.Indeterminate) as error:
        raise coordination.ToozConnectionError(str(error)) from error
    except (holdfast.Error, ValueError) as error:
        raise tooz.ToozError(str(error)) from error


@dataclass(eq=False)
class Grant:
    lock: holdfast.Lock
    block: ExitStack
    thread: int


class HoldfastLock(locking.Lock):
    """Threads may share one. It is not reentrant, but can be acquired several times with shared=True."""

    def __init__(self, name: str | bytes, driver: HoldfastDriver) -> None:
        super().__init__(name)
        self._driver = driver
        self._key = driver.prefix + quote(name, safe="/:")  # a name may be any bytes, and a key is text
        self._mutex = threading.Lock()
        self._grants: list[Grant] = []

    def __enter__(self, *args: Any, **kwargs: Any) -> Self:
        super().__enter__(*args, **kwargs)
        with self._mutex:
            grants = self._threads_grants()
            if grants:  # this with statement will release the newest
                self._driver._unscoped.pop(grants[-1], None)
        return self

    def acquire(self, blocking: bool | float = True, shared: bool = False, timeout: float | None = None) -> bool:
        """Return False only if the lock is taken. An unreachable cluster raises ToozConnectionError.

        timeout limits the wait of blocking=True, in seconds. A number in blocking takes precedence, as in tooz.
        """
        if blocking is True and timeout is not None:
            blocking = float(timeout)

        deadline = math.inf if blocking is True else time.monotonic() + float(blocking)
        with tooz_errors():
            if blocking:
                self._driver.client.ping()  # a long wait would hide that the cluster is down
            return self._acquire_by(deadline, shared)

    def _acquire_by(self, deadline: float, shared: bool) -> bool:
        warned = False
        while True:
            remaining = max(deadline - time.monotonic(), 0)
            try:
                acquired = self._acquire_within(min(remaining, LONGEST_WAIT), shared)
                if acquired or remaining <= LONGEST_WAIT:
                    return acquired
            except (holdfast.Busy, holdfast.Indeterminate) as error:  # a Busy after a leader's crash is Indeterminate
                remaining = deadline - time.monotonic()
                if remaining <= 0:
                    raise
                if not warned:
                    log.warning("still waiting: %s", error)
                    warned = True

                time.sleep(min(RETRY_PAUSE, remaining))

    def _acquire_within(self, wait: float, shared: bool) -> bool:
        # tooz cannot interrupt its caller. An open block keeps the key taken through an outage that outlasts the
        # lease, even after is_still_owner has reported the loss.
        block = ExitStack()
        scope = self._driver.client.lock(self._key, wait=wait, lease=self._driver.lease, shared=shared)
        try:
            lock = block.enter_context(scope)
        except holdfast.Timeout:
            return False
        except holdfast.Unavailable:
            if not 0 < wait < SHORT_WAIT:
                raise
            return self._acquire_within(0, shared)

        grant = Grant(lock, block, threading.get_ident())
        with self._mutex:
            self._grants.append(grant)
            self._driver._unscoped[grant] = self
        return True

    def release(self) -> bool:
        """Return False if the lock was not acquired, or has been lost."""
        return self._release()

    def _release(self, grant: Grant | None = None) -> bool:
        with self._mutex:
            grant = grant or self._callers_grant()
            if grant is None or grant not in self._grants:
                return False
            self._grants.remove(grant)
            self._driver._unscoped.pop(grant, None)

        with tooz_errors():
            try:
                grant.block.close()
            except holdfast.LockLost as error:
                log.error("%s was lost before its release: %s", self._key, error)  # `with` ignores the result
                return False
        return True

    def is_still_owner(self) -> bool:
        with self._mutex:
            grant = self._callers_grant()
        return grant is not None and grant.lock.held

    def _callers_grant(self) -> Grant | None:
        """Prefer the thread's own grant: after a loss, another thread may have acquired this lock too."""
        return next(iter(self._threads_grants() or self._grants), None)

    def _threads_grants(self) -> list[Grant]:
        return [grant for grant in self._grants if grant.thread == threading.get_ident()]


class HoldfastDriver(coordination.CoordinationDriver):
    """Provides locks, and no groups. It needs no heartbeat, because the client renews leases."""

    CHARACTERISTICS = (
        coordination.Characteristics.DISTRIBUTED_ACROSS_THREADS,
        coordination.Characteristics.DISTRIBUTED_ACROSS_PROCESSES,
        coordination.Characteristics.DISTRIBUTED_ACROSS_HOSTS,
        coordination.Characteristics.LINEARIZABLE,
    )

    def __init__(self, member_id: str | bytes, parsed_url: SplitResult, options: dict[str, Any]) -> None:
        super().__init__(member_id, parsed_url, options)
        settings = utils.collapse(options)
        self.prefix: str = settings.get("prefix", "tooz/")
        try:
            self.lease = float(settings.get("lease", 15))
        except ValueError:
            raise tooz.ToozError(f"lease is {settings['lease']!r}: give a number of seconds, as in lease=30") from None

        self._endpoints = parsed_url.netloc
        self._client: holdfast.Client | None = None
        self._unscoped: dict[Grant, HoldfastLock] = {}  # the grants that no with statement will release

    @property
    def client(self) -> holdfast.Client:
        if self._client is None:
            raise tooz.ToozError("the coordinator is not running: call start() first")
        return self._client

    def _start(self) -> None:
        environ = dict(os.environ)
        if self._endpoints:
            environ["HOLDFAST_ENDPOINTS"] = self._endpoints
        with tooz_errors():
            self._client = holdfast.Client.from_env(environ).__enter__()  # waits for a leader

    def _stop(self) -> None:
        self.client.close()
        self._client = None
        # A closed client renews open blocks without limit, but tooz's users count on stop() to end their locks.
        # The delay is for work that is still finishing.
        for grant, lock in self._unscoped.copy().items():
            expiry = threading.Timer(self.lease, lock._release, [grant])
            expiry.daemon = True
            with suppress(RuntimeError):  # the interpreter is exiting, which ends the renewals too
                expiry.start()

    def get_lock(self, name: str | bytes) -> HoldfastLock:
        return HoldfastLock(name, self)

    def watch_join_group(self, group_id: bytes, callback: object) -> None:
        raise tooz.NotImplemented("this driver has only locks")  # the base class would accept it, and never call back

    watch_leave_group = watch_join_group
    watch_elected_as_leader = watch_join_group
