"""Callbacks for metrics and traces."""

import inspect
import logging
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from ._clock import now
from ._core.listing import Skipped
from ._core.scheduler import log
from .errors import Error, LockLost


@dataclass(frozen=True, kw_only=True)
class Hooks:
    """Plain functions that observe a client. Their exceptions go to the `holdfast` logger.

    done(op, key, seconds, error) runs in the caller's thread or task when a call ends, once for each of its keys.
    op is "acquire", "release", "keep" (a call of renew), "holders" or "ping", and error is None after a success.
    An acquire that fails at one of several keys is reported for that key alone.

    The others run in the order of their events, on a thread of their own or on the asyncio client's loop:

    jeopardy(lock, why): a renewal is overdue or has failed. The lock is still held.
    safe(lock): a lock in jeopardy has been renewed.
    lost(lock, why): the lock ended before its release. To stop work, use lock.lost, which no hook can delay.
    connected(address), disconnected(address, why): a session with the leader has started or ended.

    A hook may log the state of a lock. Its own calls do not tell the program of a loss, so the renewals of a lost lock
    go on, unless the hook has acquired that lock itself.
    """

    done: Callable[[str, str, float, BaseException | None], object] | None = None
    jeopardy: Callable[[Any, Error], object] | None = None
    safe: Callable[[Any], object] | None = None
    lost: Callable[[Any, LockLost], object] | None = None
    connected: Callable[[str], object] | None = None
    disconnected: Callable[[str, Error], object] | None = None

    def __post_init__(self) -> None:
        lazy = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
        for name, hook in vars(self).items():
            is_plain = callable(hook) and not any(test(hook) for test in lazy)
            if hook is not None and not is_plain:
                raise TypeError(f"the hook {name} must be a plain function, not {hook!r}")


class HookRun:
    """One call of a hook."""

    has_returned = False


# Unlike a thread-local, a context variable is separate for each greenlet. A task that a hook creates inherits it, but
# starts only after the hook has returned.
_hook_run: ContextVar[HookRun | None] = ContextVar("holdfast_hook_run", default=None)


def running_hook() -> HookRun | None:
    """Return the call of a hook that the caller is a part of, if there is one."""
    run = _hook_run.get()
    return None if run is None or run.has_returned else run


def call_hook(hook: Callable[..., object], *args: object) -> None:
    run = HookRun()
    with _hook_run.set(run):
        try:
            hook(*args)
        except Exception:
            log.exception("the hook %r failed", hook)
        finally:
            run.has_returned = True


class Observed:
    """Reports the call in its `with` block to the log and to Hooks.done."""

    def __init__(self, hooks: Hooks, op: str, keys: Iterable[bytes] = (b"",)) -> None:
        self._done = hooks.done
        self._op = op
        self._keys = keys

    def __enter__(self) -> None:
        self._began = now()

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if self._done or log.getEffectiveLevel() <= logging.DEBUG:
            self._report_all(now(), None if isinstance(error, Skipped) else error)

    def _report_all(self, ended: float, error: BaseException | None) -> None:
        for key in self._keys:
            self._report(key.decode(), ended - self._began, error)

    def _report(self, key: str, seconds: float, error: BaseException | None) -> None:
        call = f"{self._op} {key!r}" if key else self._op
        outcome = "ok" if error is None else repr(error)
        log.debug("%s took %.1f ms: %s", call, seconds * 1000, outcome)
        if self._done:
            call_hook(self._done, self._op, key, seconds, error)


class ObservedAcquire(Observed):
    """An acquire takes its keys in turn, so its error belongs to the last key that it has tried."""

    def __init__(self, hooks: Hooks, keys: Iterable[bytes], current_key: Callable[[], bytes]) -> None:
        super().__init__(hooks, "acquire", keys)
        self._current_key = current_key

    def _report_all(self, ended: float, error: BaseException | None) -> None:
        if error is None:
            super()._report_all(ended, None)
            return
        # Earlier keys are released without an event, so reporting them as acquired would unbalance a gauge.
        self._report(self._current_key().decode(), ended - self._began, error)
