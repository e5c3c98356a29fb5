"""The client for threads. The core runs on a background thread, and callers only post to it and wait."""

import sys
import threading
import time
import weakref
from collections.abc import Callable, Generator, Iterable
from contextlib import contextmanager, suppress
from functools import partial, wraps
from types import EllipsisType
from typing import Any, Self, Unpack, cast, overload

from . import _common as common
from . import _lazy as lazy
from . import _runtime as runtime
from ._common import CancelToken, LockOptions
from ._core import options as valid
from ._core.holders import Holders, list_holders, next_change
from ._core.listing import Skipped
from ._core.options import Duration
from ._core.scheduler import Task, log
from ._driver import ThreadNetwork, shut_down, warn_if_blocking_loop
from ._once import OnceResult
from ._scope import USE_AIO, OnceDecorator, Scope, call_locked, refuse_async
from .errors import Cancelled, Closed, Error, LockLost


class Call(common.Call):
    network: ThreadNetwork


class Signal(common.BaseSignal):
    _call: Call

    def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until the signal is set, the lock is released or the timeout ends. Return is_set()."""
        call = self._call
        ended = self._call.network.events.gate()
        until = self._deadline(timeout)
        sources = (call.leases[0].listeners, call.resign._listeners)
        wake = ended.open
        if timeout != 0:
            warn_if_blocking_loop()

        try:
            for listeners in sources:
                listeners.append(wake)
            while (pause := self._pause(until)) is not None:
                ended.wait(pause)
        finally:
            for listeners in sources:
                with suppress(ValueError):
                    listeners.remove(wake)
        return self.is_set()


def _expires_if_refused[F: Callable[..., None]](release: F) -> F:
    """Guard a release from the outside, because Python refuses an unknown argument before the method runs."""
    @wraps(release)
    def guarded(self: _Lock, *args: Any, **kwargs: Any) -> None:
        with self._call.expire_if_refused():
            release(self, *args, **kwargs)

    return cast(F, guarded)


class _Lock(common.BaseLock):
    _call: Call

    @property
    def lost(self) -> Signal:
        """Set when the lock is lost, which is before the server can grant the key again."""
        return Signal(self._call, early=False)

    @property
    def expiring(self) -> Signal:
        """Set when the work has to stop: `grace` before a loss, at a loss, or when campaign or once is cancelled."""
        return Signal(self._call, early=True)

    def renew(self, lease: Duration | None = None) -> None:
        """Renew the lease now, with a new length if one is given."""
        with self._call.observe("keep"):
            self._call.network.wait(Task(self._renewal(lease)))

    @_expires_if_refused
    def release(self, *, delay: Duration = 0) -> None:
        """Release the lock, and keep the key taken for the delay. Raise LockLost if it was lost before.

        A negative delay means now. Invalid arguments end the automatic renewal, unless a block will release the lock.
        """
        try:
            with self._observe_release():
                steps = self._release(delay)
                if steps:
                    self._call.network.wait(Task(steps))
        except BaseException:
            if self._call.leases[0].released:  # possibly interrupted before the release was posted
                self._call.network.post(self._call.abandon)
            raise

    def _leave(self, raised: BaseException | None) -> None:
        no_success = self._end_job(raised)
        try:
            self.release()
        except Error as error:
            self._failed_to_leave(error, raised)
        if no_success:
            raise no_success

    def _leave_generator(self) -> None:
        """Release for a generator that is being closed, possibly by the garbage collector."""
        self._end_job(GeneratorExit())
        with suppress(Error), self._observe_release():
            steps = self._release(0)
            if steps:
                self._call.network.wait_briefly(Task(steps))


class Lock(_Lock, common.OneKey):
    """A granted lock."""


class MultiLock(_Lock, common.SeveralKeys):
    """The locks on several keys. The loss of one is the loss of all."""


def _report_loss(network: ThreadNetwork, callback: Callable[[LockLost], object], error: LockLost) -> None:
    def run() -> None:
        try:
            result = callback(error)
            if not lazy.pending(result):
                lazy.refuse(result, "on_lost", "pass a plain function")
        except Exception:
            log.exception("on_lost failed")

    network.events.spawn("holdfast-on-lost", run)  # so that a callback that blocks delays nothing else


class Client(common.BaseClient):
    """A connection to a holdfast cluster. It is safe for concurrent use, in a child after fork, and as a pickle."""

    def _reset(self) -> None:
        super()._reset()
        # By process, so that a forked child starts its own, and by the number of those before it that have failed.
        self._networks: dict[tuple[tuple[int, int], int], ThreadNetwork] = {}

    def _network(self) -> ThreadNetwork:
        if self._closed:
            raise Closed("the client is closed")

        here = runtime.process()
        failures = 0
        network = self._networks.get((here, failures))
        while network and network.engine.fault:
            failures += 1
            network = self._networks.get((here, failures))

        if network is None:
            created = ThreadNetwork(self._settings)
            finalizer = weakref.finalize(self, created.shut_down_when_idle)
            finalizer.atexit = False  # the driver closes every client then
            network = self._networks.setdefault((here, failures), created)
            if network is not created:  # another thread was faster
                created.shut_down_when_idle()

        if network.engine.closing:
            raise network.engine.interruption()
        return network

    def __enter__(self) -> Self:
        try:
            self.ping()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self, *, release: bool = False) -> None:
        """End all calls and locks, and wait up to 2 s for cancellations, releases and the blocks of other threads.

        The key of a `with` block or a campaign is renewed until that ends, and then released. Other keys expire with
        their leases, since their work may still be running. With release, all keys but those of campaigns are released
        at once.
        """
        self._closed = True
        shut_down(self._networks.values(), release)

    def ping(self) -> None:
        """Wait up to 5 s for the leader to answer."""
        network = self._network()
        with self._observe("ping"):
            network.wait(Task(network.engine.ping()))

    def lock(self, key: str, *, cancel: CancelToken | None = None, **options: Unpack[LockOptions]) -> Scope[Lock]:
        """Hold key for each `with` block, or each call of a decorated function, that uses the result.

        Leaving the block or the function raises LockLost if the lock was lost.
        """
        keys = [valid.key(key)]
        return Scope(keys, lambda: self._hold(Lock, keys, options, cancel))

    def lock_all(self, keys: Iterable[str], *, cancel: CancelToken | None = None,
                 **options: Unpack[LockOptions]) -> Scope[MultiLock]:
        """Like lock, for several keys. Callers cannot deadlock, whatever the order of their keys."""
        ordered = valid.keys(keys)
        return Scope(ordered, lambda: self._hold(MultiLock, ordered, options, cancel))

    def acquire(self, key: str, *, cancel: CancelToken | None = None, **options: Unpack[LockOptions]) -> Lock:
        """Return the lock on key, which the caller has to release."""
        call = Call(self._network(), [valid.key(key)], options)
        return self._acquire(Lock, call, cancel)

    def acquire_all(self, keys: Iterable[str], *, cancel: CancelToken | None = None,
                    **options: Unpack[LockOptions]) -> MultiLock:
        """Like acquire, for several keys."""
        call = Call(self._network(), valid.keys(keys), options)
        return self._acquire(MultiLock, call, cancel)

    def _acquire[L: _Lock](self, kind: type[L], call: Call, cancel: CancelToken | None) -> L:
        if call.on_lost and lazy.kind(call.on_lost) != "plain":
            raise TypeError(f"on_lost must be a plain function, or its body would never run; {USE_AIO}")

        lock = kind(self, call)
        try:
            with call.observe_acquire():
                call.network.wait(call.task, cancel)
                if cancel and cancel.cancelled:
                    raise Cancelled("cancelled")
                call.deliver()
            if call.on_lost:
                call.notify_loss(partial(_report_loss, call.network, call.on_lost))
            call.attach_hooks(lock)
            return lock
        except BaseException:
            call.delivered = False  # the caller never got the lock, so no minimum hold delays its release
            call.network.post(call.abandon)
            raise

    @contextmanager
    def _hold[L: _Lock](self, kind: type[L], keys: list[bytes], options: LockOptions, cancel: CancelToken | None,
                        campaigning: bool = False, period: Duration | EllipsisType = ...) -> Generator[L]:
        # If an interrupt keeps __exit__ from running, the generator is closed when it is discarded.
        call = Call(self._network(), keys, options, threading.get_ident(), campaigning, period)
        if cancel and call.group.listing:
            call.group.listing.is_cancelled = lambda: cancel.cancelled
        if cancel and call.spec.period:
            call.resign = cancel
        # Once the interpreter exits, the core's thread no longer runs, and the globals of any module may be None.
        exiting = sys.is_finalizing

        try:
            lock = self._acquire(kind, call, cancel)
            try:
                yield lock
            except GeneratorExit:
                if not exiting() and not call.engine.closed:
                    lock._leave_generator()
                raise
            except BaseException as raised:
                lock._leave(raised)
                raise
            lock._leave(None)
        except BaseException:
            if not exiting():
                call.network.post(call.abandon)
            raise

    @overload
    def once(self, key: str, period: Duration, *, cancel: CancelToken | None = None,
             **options: Unpack[LockOptions]) -> OnceDecorator:
        ...

    @overload
    def once[T](self, key: str, period: Duration, function: Callable[[Lock], T], *, cancel: CancelToken | None = None,
                **options: Unpack[LockOptions]) -> OnceResult[T]:
        ...

    def once(self, key: str, period: Duration, function: Callable[[Lock], Any] | EllipsisType = ..., *,
             cancel: CancelToken | None = None, **options: Unpack[LockOptions]) -> OnceResult[Any] | OnceDecorator:
        """Call function(lock), unless the job has succeeded within the period. Without a function, return a decorator.

        While another machine runs the job, the call waits, by default for an hour, and takes over if that run fails.
        A run that raises, is cancelled or loses its lock is no success, and the call raises.
        cancel also sets lock.expiring.
        """
        keys = [valid.once_key(key)]

        def run(job: Callable[[Lock], Any]) -> OnceResult[Any]:
            try:
                value = call_locked(self._hold(Lock, keys, options, cancel, period=period), job)
            except Skipped:
                return OnceResult(False)
            return OnceResult(True, value)

        if function is ...:
            common.validate(options, period)  # now, and not when the job is first due
            return OnceDecorator(key, run)
        refuse_async(function)
        return run(function)

    def campaign[T](self, key: str, lead: Callable[[Lock], T], *, cancel: CancelToken | None = None,
                    **options: Unpack[LockOptions]) -> T:
        """Wait, however long it takes, to be elected, and return the result of lead(lock).

        lead has to return soon after lock.expiring is set. If the lock was expiring or lost by then, its result or
        exception is discarded, and the campaign goes on.
        cancel also sets lock.expiring, but the lock stays held until lead returns, and the campaign returns its result.
        """
        if lazy.kind(lead) != "plain":
            raise TypeError(f"lead must be a plain function, or its body would run after the release; {USE_AIO}")

        campaign = common.Campaign(key)
        options["wait"] = common.CAMPAIGN_WAIT
        options["retry"] = True
        while True:
            lock = None
            try:
                with self._hold(Lock, [valid.key(key)], options, cancel, campaigning=True) as lock:
                    lock._call.resign = cancel or lock._call.resign
                    result = lead(lock)
                    lazy.refuse(result, "lead", f"finish the work in lead, or {USE_AIO}")
                    deposed = lock._deposed()  # before the release, which ends the checks of the clock
                if not deposed:
                    return result
            except Exception as error:
                if not campaign.outlasts(error, lock):
                    raise
            time.sleep(common.CAMPAIGN_PAUSE)

    def release(self, key: str, token: int | str, *, delay: Duration = 0) -> None:
        """Release a grant by its token, whichever process acquired it."""
        network = self._network()
        with self._observe("release", key):
            network.wait(Task(common.release_token(network.engine, key, token, delay)))

    def renew(self, key: str, token: int | str, *, lease: Duration | None = None) -> None:
        """Renew a grant by its token, for its own lease unless one is given. The lease counts from before this call."""
        network = self._network()
        with self._observe("keep", key):
            network.wait(Task(common.renew_token(network.engine, key, token, lease)))

    def holders(self, key: str) -> Holders:
        """Return the holders of key. The result may be stale, so never enter a critical section because of it."""
        network = self._network()
        with self._observe("holders", key):
            return network.wait(Task(list_holders(network.engine, valid.key(key))))

    def watch(self, key: str, *, cancel: CancelToken | None = None) -> Generator[Holders, None, None]:
        """Yield the holders of key, and again after each change. A slow consumer skips states."""
        name = valid.key(key)
        known = 0
        while True:
            network = self._network()
            holders = network.wait(Task(next_change(network.engine, name, known)), cancel)
            known = holders.version
            yield holders
