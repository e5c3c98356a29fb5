"""The parts of the API that do not wait, which both drivers share."""

import math
import os
import ssl
import sys
import weakref
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from types import EllipsisType
from typing import Any, NoReturn, Self, TypedDict, Unpack

from ._clock import now
from ._core import options
from ._core.acquire import Acquire
from ._core.engine import OUTAGE_WARNING_AFTER, OUTAGE_WARNING_EVERY, TRANSPORT_TIMEOUT, Engine
from ._core.grant import Grant
from ._core.holders import own_lease
from ._core.lease import Lease, release_all
from ._core.options import Duration
from ._core.record import not_recorded
from ._core.scheduler import Steps, log
from ._enclosing import enclosing_grants
from ._hooks import Hooks, Observed, ObservedAcquire, running_hook
from ._network import Network
from ._settings import ClientOptions, Settings, read_environment
from .errors import Busy, Error, Indeterminate, LockLost, NotRecorded, Timeout, Unavailable

POLL = 0.25  # how often a wait for a signal reads the clock
CAMPAIGN_WAIT = 255
CAMPAIGN_PAUSE = 0.15
TRANSIENT = (Timeout, Busy, Indeterminate, Unavailable)  # what a campaign outlasts


class LockOptions(TypedDict, total=False):
    """The keyword arguments of lock, acquire, once and campaign. Durations are seconds or timedeltas."""

    wait: Duration  # for the key, 0 to 24 h; 0 is one immediate attempt. Default 30; less with at_least, 1 h in once
    lease: Duration  # for which the key stays taken if the holder dies, 1 s to 24 h. Default 15
    limit: int  # the most holders, for a semaphore. Default 1
    shared: bool  # a read lock; a plain lock on the same key is the write lock
    value: str  # listed with the holder
    at_least: Duration  # the key stays taken this long after the grant. The default wait is at most a third of it
    listed: bool  # with lock and at_least: `holdfast jobs` lists the result. Default False
    at_most: Duration  # the lock is lost this long after the grant, and its renewal ends. Default 0, no limit
    grace: Duration  # by which `expiring` precedes `lost`. Default a fifth of the lease, at most 2
    renew: bool  # automatically. Default True
    retry: bool  # keep waiting through a failover. Default True
    on_lost: Callable[[LockLost], object]  # called once if the lock is lost


class CancelToken:
    """Ends, from any thread, the calls to which it was passed."""

    def __init__(self) -> None:
        self.cancelled = False
        self._listeners: list[Callable[[], object]] = []

    def cancel(self) -> None:
        self.cancelled = True
        for listener in self._listeners.copy():
            listener()


class BaseClient:
    def __init__(self, endpoints: str | Iterable[str], *, tls: ssl.SSLContext | bool = False,
                 secret: str | None = None, label: str | None = None, cluster_name: str = "",
                 connect_timeout: Duration = options.CONNECT_TIMEOUT, hooks: Hooks | None = None) -> None:
        """Prepare a client. It connects in its `with` statement or on first use.

        endpoints: the nodes, each as host or host:port.
        tls: True to trust the system's certificate authorities, or a context that verifies host names.
        secret: authenticates the client. A trailing line break, as in a file, is ignored.
        label: describes the client to operators. The default is host/program/pid.
        cluster_name: makes the client refuse nodes of any other cluster.
        connect_timeout: limits each round trip of a connection attempt.
        hooks: callbacks for metrics and traces.
        """
        self._settings = Settings(endpoints, tls, secret, label, cluster_name, connect_timeout, hooks)
        self._reset()

    @classmethod
    def from_env(cls, environ: Mapping[str, str] | None = None, /, **given: Unpack[ClientOptions]) -> Self:
        """Prepare a client from the variables of the holdfast command, in os.environ or in the given mapping.

        They are HOLDFAST_ENDPOINTS, which is required, HOLDFAST_TLS_CA, HOLDFAST_TLS_CERT, HOLDFAST_TLS_KEY,
        HOLDFAST_SECRET_FILE, HOLDFAST_CLUSTER_NAME and HOLDFAST_CONNECT_TIMEOUT. Keyword arguments are those of
        Client, and take precedence. The files are read again for each connection.
        """
        arguments, tls, secret = read_environment(os.environ if environ is None else environ, given)
        client = cls(**arguments)
        client._settings.tls = tls or client._settings.tls
        client._settings.secret = secret or client._settings.secret
        return client

    def _reset(self) -> None:
        """Set all attributes but the settings."""
        self._closed = False

    def __getstate__(self) -> dict[str, Any]:
        """A copy has the same settings, and its own connection and locks."""
        return {name: value for name, value in vars(self).items() if name not in ("_closed", "_networks")}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self._reset()

    def _observe(self, op: str, key: str | None = None) -> Observed:
        return Observed(self._settings.hooks, op, [b"" if key is None else options.key(key)])

    def __repr__(self) -> str:
        return f"<holdfast client of {', '.join(self._settings.endpoints)}>"


def validate(given: LockOptions, period: Duration | EllipsisType = ...) -> options.Spec:
    """Return the options of a call. Only that of once has a period."""
    given = given.copy()  # a scope passes the same options to every call
    on_lost = given.pop("on_lost", None)
    if not LockOptions.__optional_keys__.issuperset(given):
        unknown = min(given.keys() - LockOptions.__optional_keys__)
        raise TypeError(f"unknown option {unknown!r}, use {', '.join(LockOptions.__annotations__)}")
    if on_lost is not None and not callable(on_lost):
        raise TypeError("on_lost must be a function that takes the error")
    return options.Spec(**given, period=period)  # type: ignore[misc]


class Call(Acquire):
    """An acquire with its driver's state."""

    def __init__(self, network: Network, keys: list[bytes], given: LockOptions, job: object = None,
                 campaigning: bool = False, period: Duration | EllipsisType = ...) -> None:
        self.network = network
        self.given_up = False  # by the holder itself, which is told of a loss once
        self.block_ended = False  # the key stays taken only for work that has outlived its asyncio block
        self.resign = CancelToken()  # tells a leader or the function of once to stop, while its lock stays held
        self._acquired_by = running_hook()
        self.on_lost = given.get("on_lost")
        spec = validate(given, period)
        if spec.listed and (not job or campaigning or len(keys) > 1):
            raise ValueError("listed reports how the job under one key has ended, so use it with lock(key, ...), "
                             "in a `with` statement or as a decorator")

        super().__init__(network.engine, keys, spec)
        self.enclosing = enclosing_grants(keys)
        self.group.job = job
        self.group.campaigning = campaigning
        self.group.unaware = not (job or self.on_lost)

    def is_observed_by_hook(self) -> bool:
        """Report whether the caller is a hook, which may only log the state of a lock that it has not acquired."""
        return running_hook() not in (None, self._acquired_by)

    def mark_told(self) -> None:
        """Record that the program knows of a loss, or that it has to stop before one (rule renew-until-told)."""
        if not self.group.unaware or self.is_observed_by_hook():
            return

        self.group.unaware = False
        if self.failure():  # the core handles a later loss by itself
            self.network.post(self.group.end_renewals_if_lost)

    @contextmanager
    def expire_if_refused(self) -> Generator[None]:
        """Let the lock expire if its release is refused for its arguments, since nothing else may ever end it."""
        try:
            yield
        except TypeError, ValueError:
            if not self.group.job:  # a block releases its lock by itself
                self.network.post(self.group.let_expire)
            raise

    def observe(self, op: str) -> Observed:
        return Observed(self.network.hooks, op, self.keys)

    def observe_acquire(self) -> Observed:
        return ObservedAcquire(self.network.hooks, self.keys, lambda: self.current_key)

    def attach_hooks(self, lock: BaseLock) -> None:
        """Start the reports about a delivered lock: its jeopardy, its loss, and whether it was leaked."""
        hooks = self.network.hooks
        original = weakref.ref(lock)  # a strong reference would hide that the program has dropped the lock
        kind = type(lock)
        client = lock._client

        def subject() -> BaseLock:
            return original() or kind(client, self)

        if self.spec.renew and not self.group.job:
            self.group.handle = original
        if hooks.jeopardy or hooks.safe:
            self.network.post(partial(self._report_jeopardy, subject))
        if hooks.lost:
            self.notify_loss(lambda error: self.network.notify(hooks.lost, subject(), error), at_release=True)

    def _report_jeopardy(self, subject: Callable[[], BaseLock]) -> None:
        """Call the hooks from now on. Several keys are in jeopardy from the first that is, until the last is safe."""
        network = self.network
        in_jeopardy: set[int] = set()  # indexes of the renewers

        def changed(index: int) -> None:
            cause = self.renewers[index].jeopardy.cause
            if cause:
                if not in_jeopardy:
                    network.notify(network.hooks.jeopardy, subject(), cause)
                in_jeopardy.add(index)
            elif index in in_jeopardy:
                in_jeopardy.remove(index)
                if not in_jeopardy:
                    network.notify(network.hooks.safe, subject())

        for index, renewer in enumerate(self.renewers):
            renewer.jeopardy.on_change = partial(changed, index)
            changed(index)  # a renewal may be overdue already

    def expiring(self) -> bool:
        return any(lease.expiring() for lease in self.leases)

    def notify_loss(self, notify: Callable[[LockLost], object], at_release: bool = False) -> None:
        """Call notify in the core, once, when the lock is lost. at_release includes a loss that the release finds."""
        pending = [notify]  # emptied by the first report

        def report(error: LockLost) -> None:
            if pending:
                callback = pending.pop()
                callback(error)

        def report_if_lost() -> None:
            error = self.failure()
            if error:
                report(error)

        def ended(lease: Lease) -> None:
            if pending and lease.lost_reason:  # a release ends every lease, and `failure` visits them all
                report_if_lost()

        for lease in self.leases:  # at once, so that no loss is missed if the core fails before it gets to the post
            lease.listeners.append(partial(ended, lease))
            if at_release:
                lease.on_lost_at_release = report
        self.network.post(report_if_lost)  # the lock may be lost already


class BaseSignal:
    """A one-way event. It compares the clock whenever it is asked, so it is right even after a pause."""

    def __init__(self, call: Call, early: bool) -> None:
        self._call = call
        self._early = early  # it is `expiring`, as opposed to `lost`

    def is_set(self) -> bool:
        is_set = self._has_happened()
        if is_set:  # every wait ends with this poll, so one that the event has ended tells the program too
            self._call.mark_told()
        return is_set

    def _has_happened(self) -> bool:
        if self._call.block_ended:  # or work that polls a signal would never stop, and would keep the key
            return True
        if self._early:
            return self._call.expiring() or self._call.resign.cancelled
        return self._call.failure() is not None

    def __bool__(self) -> bool:
        return self.is_set()

    def _deadline(self, timeout: Duration | None) -> float:
        if timeout is None:
            return math.inf
        return self._call.engine.now() + options.seconds("timeout", timeout, 0, math.inf)

    def _pause(self, until: float) -> float | None:
        """Return how long a waiter may sleep, or None if its wait is over."""
        call = self._call
        now = call.engine.now()
        if self.is_set() or call.leases[0].released or now >= until:
            return None
        due = min(lease.valid_until for lease in call.leases)
        if self._early:
            due -= call.spec.grace
        return max(min(POLL, until - now, due - now), 0)


class BaseLock:
    def __init__(self, client: BaseClient, call: Call) -> None:
        self._client = client  # a discarded client would close once the lock has ended
        self._call = call

    @property
    def held(self) -> bool:
        """Whether the lock is valid at this instant."""
        if self._call.failure():
            self._call.mark_told()
            return False
        return not self._call.leases[0].released and not self._call.block_ended

    def check(self) -> None:
        """Raise LockLost unless the lock is valid at this instant."""
        if not self.held:
            reason = "the lock's block has ended" if self._call.block_ended else "the lock was released"
            raise self._call.failure() or LockLost(reason)

    def _deposed(self) -> bool:
        """Report whether a term ended because of the lock. A forked child does not take over the campaign."""
        call = self._call
        return not call.engine.forked and call.expiring()

    def _renewal(self, lease: Duration | None) -> Steps[None]:
        length = None if lease is None else options.lease_seconds(lease)
        self.check()
        tells = not self._call.is_observed_by_hook()  # the steps run in the core, outside the hook

        def steps() -> Steps[None]:
            for renewer in self._call.renewers:
                until = self._call.engine.now() + TRANSPORT_TIMEOUT
                try:
                    yield from renewer.renew(length or renewer.lease.renewal_length, until)
                except LockLost:
                    if tells:
                        self._call.mark_told()
                    raise

        return steps()

    def _observe_release(self) -> Observed:
        """Report only the first release, as the others do nothing."""
        return Observed(self._call.network.hooks, "release", () if self._ignores_release() else self._call.keys)

    def _ignores_release(self) -> bool:
        """A second release does nothing. Nor does one by the function of once, since a waiter would repeat the job."""
        return self._call.given_up or self._call.leases[0].awaits_result()

    def _release(self, delay: Duration) -> Steps[None] | None:
        """Give the lock up. Return the steps of its release, or None if there is nothing to wait for."""
        call = self._call
        hold_until = call.engine.now() + options.delay_seconds(delay)
        if call.engine.forked or self._ignores_release():
            return None

        for lease in call.leases:
            lease.give_up(hold_until)

        call.given_up = True
        error = call.failure()
        if error and not call.leases[0].must_record():  # a loss after the function's end does not undo its success
            lost_by_closing = any(lease in call.engine.awaited for lease in call.leases)
            if lost_by_closing and not call.engine.closed:
                return self._release_before_exit(error)
            call.network.post(call.abandon)
            raise error
        return release_all(call.engine, call.leases)

    def _release_before_exit(self, loss: LockLost) -> Steps[None]:
        """Wait for the release of a lock that was lost by closing, because the process may be about to exit."""
        with suppress(Error):
            yield from release_all(self._call.engine, self._call.leases)
        raise loss

    def _end_job(self, raised: BaseException | None) -> Error | None:
        """See Lease.end_job."""
        lease = self._call.leases[0]
        if lease.awaits_result() and not self._call.engine.forked:  # a child's copy is not the job
            _warn_of_silent_end(lease.grant.key.decode(), raised)
        return lease.end_job(raised)

    def _abandon(self) -> None:
        """Give the lock up, and release it in the background."""
        self._end_job(GeneratorExit())  # a job that has no result yet is cut off
        for lease in self._call.leases:
            lease.give_up()
        self._call.network.post(self._call.abandon)

    def _failed_to_leave(self, error: Error, raised: BaseException | None) -> None:
        """Report a failed release at the end of a block, without hiding an exception of the block."""
        lease = self._call.leases[0]
        if lease.must_record() and not isinstance(error, (NotRecorded, LockLost)):  # the core has stopped
            raise not_recorded(lease.grant.key, error) from None
        if isinstance(error, (Unavailable, Indeterminate)):  # the work was done under the lock
            log.warning("failed to release %r, retrying in the background: %s", self, error)
        elif raised:
            raised.add_note(f"holdfast: {error}")
        else:
            raise error

    def __getstate__(self) -> NoReturn:
        raise TypeError("a lock cannot be pickled, because it is held by this process; pass its key and token, "
                        "with which any client can renew or release it")

    def __repr__(self) -> str:
        grants = ", ".join(f"{lease.grant.key.decode()!r} token={lease.grant.token}" for lease in self._call.leases)
        return f"<{type(self).__name__} {grants}>"


def _warn_of_silent_end(key: str, raised: BaseException | None) -> None:
    """Warn if a run of once has ended without a success, and without an error that anyone would see."""
    if isinstance(raised, GeneratorExit):  # once has returned, so no caller learns of it
        log.warning("the job %r was not completed, because the iterator or future that its function returned was "
                    "left unread, dropped or cancelled; finish that work in the function", key)
    elif isinstance(raised, SystemExit) and raised.code in (0, None):
        # The warning does not advise `return`: a job that SIGTERM has cut off would then record a success.
        log.warning("the job %r has ended with sys.exit(0), which does not count as a success, "
                    "so another machine may run it again", key)


class OneKey(BaseLock):
    @property
    def key(self) -> str:
        return self._call.leases[0].grant.key.decode()

    @property
    def token(self) -> int:
        """The fencing token. Tokens increase with every grant."""
        return self._call.leases[0].grant.token

    @property
    def slot(self) -> int:
        """A number below the limit that no other holder of the key has."""
        return self._call.leases[0].slot


class SeveralKeys(BaseLock):
    @property
    def tokens(self) -> dict[str, int]:
        """The fencing token of each key."""
        return {lease.grant.key.decode(): lease.grant.token for lease in self._call.leases}

    @property
    def slots(self) -> dict[str, int]:
        return {lease.grant.key.decode(): lease.slot for lease in self._call.leases}


class BaseScope:
    """The result of lock or lock_all, which holds nothing until it is used."""

    _used = True  # so that __del__ is silent if __init__ has not finished

    _exiting = staticmethod(sys.is_finalizing)  # kept here, because the globals of any module may be None by then

    def __init__(self, keys: list[bytes]) -> None:
        self._keys = keys
        self._used = False

    def __bool__(self) -> NoReturn:
        self._used = True  # the error replaces the warning
        raise TypeError("lock() and lock_all() take nothing until a `with` statement enters them, so they cannot be a "
                        "condition; to skip a taken key, use `with client.lock(key, wait=0)` and catch Timeout")

    def __del__(self) -> None:
        if not self._used and not self._exiting():
            keys = ", ".join(repr(key.decode()) for key in self._keys)
            log.warning("the lock on %s was never taken: lock() and lock_all() work only in a `with` statement "
                        "or as a decorator; use acquire() elsewhere", keys)

    @staticmethod
    def _report_loss(locks: Iterable[BaseLock]) -> None:
        for lock in locks:
            error = lock._call.failure()
            if error:
                raise error


class Campaign:
    """Decides which errors a campaign outlasts, and reports them."""

    def __init__(self, key: str) -> None:
        self._key = key
        self._last_error = ""
        self._busy_warning_at: float | None = None  # set while all attempts are answered Busy

    def outlasts(self, error: Exception, lock: BaseLock | None) -> bool:
        """Report whether to campaign again. lock is None if the error came before the election."""
        if lock:
            goes_on = lock._deposed()
            warn = not lock._call.engine.closing
        else:
            goes_on = isinstance(error, TRANSIENT)
            # A wrong address or certificate would otherwise keep the leader's work from running, in silence.
            warn = isinstance(error, Unavailable) and str(error) != self._last_error
        if not goes_on:
            return False

        self._last_error = str(error)
        still_busy = self._warns_of_busy(error)
        report = log.warning if warn or still_busy else log.info
        report("campaigning for %r again after: %r", self._key, error)
        return True

    def _warns_of_busy(self, error: Exception) -> bool:
        """Record a failed attempt, and report whether a warning of lasting Busy is due."""
        if not isinstance(error, Busy):
            self._busy_warning_at = None
        elif self._busy_warning_at is None:
            self._busy_warning_at = now() + OUTAGE_WARNING_AFTER
        elif now() >= self._busy_warning_at:
            self._busy_warning_at = now() + OUTAGE_WARNING_EVERY
            return True
        return False


def release_token(engine: Engine, key: str, token: int | str, delay: Duration) -> Steps[None]:
    """Validate the arguments in the caller's thread, and return the steps for the core."""
    hold_until = engine.now() + options.delay_seconds(delay)
    grant = Grant(engine, options.key(key), options.token(token), engine.generation)

    def steps() -> Steps[None]:
        held_here = [each for each in engine.leases if each.has_token(grant.key, grant.token)]
        for lease in held_here:
            lease.lose("it was released by its token")  # or its holder would keep working
        yield from grant.release(hold_until)

    return steps()


def renew_token(engine: Engine, key: str, token: int | str, lease: Duration | None) -> Steps[None]:
    """Validate the arguments in the caller's thread, and return the steps for the core."""
    grant = Grant(engine, options.key(key), options.token(token), engine.generation)
    named = None if lease is None else options.lease_seconds(lease)
    until = engine.now() + TRANSPORT_TIMEOUT

    def steps() -> Steps[None]:
        length = named or (yield from own_lease(engine, grant.key, grant.token))
        yield from grant.keep(length, until)

    return steps()
