"""The client for asyncio. It has the API of holdfast.Client, and task cancellation in place of CancelToken.

The core runs on the caller's event loop. A blocked loop renews nothing, and finds its locks lost at the next check.
"""

import asyncio
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable
from functools import partial, wraps
from types import EllipsisType
from typing import Any, Self, Unpack, cast, overload

from . import _aio_timer as real_time
from . import _common as common
from . import _lazy as lazy
from ._aio_scope import AsyncOnceDecorator, AsyncScope, ScopedLock, call_locked
from ._aio_select import SelectThread
from ._aio_work import BlockWork, ExecutorCall, Work
from ._common import LockOptions
from ._core import options as valid
from ._core.holders import Holders, list_holders, next_change
from ._core.listing import Skipped
from ._core.options import Duration
from ._core.scheduler import Steps, Task, log
from ._network import Network, Timer
from ._once import OnceResult
from ._runtime import Action, real_lock
from ._settings import Settings
from .errors import Cancelled, Closed, Error, LockLost

__all__ = ["Client", "Lock", "MultiLock", "Signal"]

WORK_POLL = 0.05  # between the checks of a subprocess that keeps a key
MAX_NAMED_WORK = 3  # in the warning about the work that keeps a key


class _Network(Network):
    """The core on an event loop. It outlives the loop, and continues on the next one that uses it."""

    loop: asyncio.AbstractEventLoop

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings, asyncio.get_running_loop())
        self._moving = real_lock()

    def defer(self, event: Action, droppable: bool = True) -> None:
        self.loop.call_soon(event)

    def step(self, action: Action) -> None:
        try:
            if not self.engine.fault:
                super().step(action)
        except MemoryError as error:  # the core is in an unknown state, and the next call starts another
            self.engine.abort("the client ran out of memory", error)

    def _tick_after(self, delay: float) -> Timer:
        return real_time.call_later(self.loop, delay, partial(self.step, self._tick))

    def _watch(self, fd: int, writing: bool, action: Action) -> None:
        try:
            super()._watch(fd, writing, action)
        except NotImplementedError:  # as from the default loop on Windows
            self._selector = SelectThread(self.loop, is_needed=lambda: not self.engine.closed)
            super()._watch(fd, writing, action)

    def move_to(self, loop: asyncio.AbstractEventLoop) -> None:
        if isinstance(self._selector, SelectThread):
            self._selector.notify_loop_closed()
        super().move_to(loop)

    def claim(self) -> bool:
        """Report whether the running loop may use this network, and take it over from a loop that was closed."""
        loop = asyncio.get_running_loop()
        if self.engine.forked:
            return False
        if self.loop is not loop:
            self._take_over(loop)
        return self.loop is loop

    def _take_over(self, loop: asyncio.AbstractEventLoop) -> None:
        is_first = self._moving.acquire(blocking=False)  # the loops of several threads may try at once
        if not is_first:
            return

        try:
            if self.loop.is_closed():
                self.move_to(loop)
        finally:
            self._moving.release()

    def require(self) -> None:
        claimed = self.claim()
        if not claimed and not self.engine.forked:
            raise RuntimeError("the lock belongs to another event loop, which is still open; use it there")


class Call(common.Call):
    network: _Network


async def _wait[T](network: _Network, task: Task[T]) -> T:
    """Run task in the core, and cancel it if the caller is cancelled."""
    if network.engine.fault:
        raise network.engine.interruption()
    loop = asyncio.get_running_loop()
    done: asyncio.Future[None] = loop.create_future()

    def wake_caller() -> None:
        caller_left = done.done() or loop.is_closed()
        if not caller_left:
            done.set_result(None)

    task.on_done = wake_caller
    network.step(partial(network.engine.start, task))
    try:
        await done
    except BaseException:
        network.post(partial(network.engine.interrupt, task))
        raise

    if task.error:
        raise task.error
    return task.result


class Signal(common.BaseSignal):
    _call: Call

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until the signal is set, the lock is released or the timeout ends. Return is_set()."""
        call = self._call
        ended = asyncio.Event()
        until = self._deadline(timeout)
        call.network.require()
        call.leases[0].listeners.append(ended.set)
        try:
            while (pause := self._pause(until)) is not None:
                await real_time.sleep(pause, ended)
        finally:
            call.leases[0].listeners.remove(ended.set)
        return self.is_set()


def _expires_if_refused[F: Callable[..., Awaitable[None]]](release: F) -> F:
    """Guard a release from the outside, because Python refuses an unknown argument before the method runs."""
    @wraps(release)
    async def guarded(self: _Lock, *args: Any, **kwargs: Any) -> None:
        with self._call.expire_if_refused():
            await release(self, *args, **kwargs)

    return cast(F, guarded)


class _Lock(ScopedLock):
    _call: Call
    _work: BlockWork  # set for the lock of a block

    @property
    def lost(self) -> Signal:
        """Set when the lock is lost, which is before the server can grant the key again.

        Both signals are also set when a block ends and leaves work that keeps its key.
        """
        return Signal(self._call, early=False)

    @property
    def expiring(self) -> Signal:
        """Set when the work has to stop: `grace` before the lock would be lost, or when it is."""
        return Signal(self._call, early=True)

    async def renew(self, lease: Duration | None = None) -> None:
        """Renew the lease now, with a new length if one is given."""
        self._call.network.require()
        with self._call.observe("keep"):
            await _wait(self._call.network, Task(self._renewal(lease)))

    @_expires_if_refused
    async def release(self, *, delay: Duration = 0) -> None:
        """Release the lock, and keep the key taken for the delay. Raise LockLost if it was lost before.

        A negative delay means now. Invalid arguments end the automatic renewal, unless a block will release the lock.
        """
        self._call.network.require()
        with self._observe_release():
            steps = self._release(delay)
            if steps:
                await _wait(self._call.network, Task(steps))

    def _abandon(self) -> None:
        self._work.is_open = False  # a result that has taken the lock over ends it without _leave
        super()._abandon()

    async def _leave(self, raised: BaseException | None) -> None:
        no_success = self._end_job(raised)
        await self._end_block(raised)
        if isinstance(no_success, Cancelled):  # the function has swallowed the cancellation of its task
            raise asyncio.CancelledError(str(no_success))
        if no_success:
            raise no_success

    async def _end_block(self, raised: BaseException | None) -> None:
        unfinished = self._work.close(failed=raised is not None)
        if unfinished and not self._call.given_up:
            self._keep_key_for(unfinished)
            loss = self._call.failure()
            if loss:
                self._failed_to_leave(loss, raised)
            return

        if isinstance(raised, GeneratorExit):  # a coroutine that is being closed cannot wait
            self._abandon()
            return
        try:
            await self.release()
        except Error as error:
            self._failed_to_leave(error, raised)

    def _keep_key_for(self, unfinished: list[Work]) -> None:
        """Tell the work of an ended block to stop, and release the key in the background once it has."""
        call = self._call
        call.block_ended = True
        task = Task(self._release_after(unfinished), daemon=True)
        call.group.job = task  # close does not wait for its caller's own job, and the block's task may call it next
        call.network.post(partial(call.engine.start, task))

        # A poll would come too late at the end of asyncio.run, which closes the loop right after its last thread.
        for each in unfinished:
            if isinstance(each, ExecutorCall):
                each.execution.add_done_callback(lambda _: call.network.post(partial(call.engine.wake, task)))

        names = ", ".join(map(str, unfinished[:MAX_NAMED_WORK]))
        if len(unfinished) > MAX_NAMED_WORK:
            names += f" and {len(unfinished) - MAX_NAMED_WORK} more"
        log.warning("the block of %r has ended, but its key stays taken until the end of %s", self, names)

    def _release_after(self, unfinished: list[Work]) -> Steps[None]:
        engine = self._call.engine
        for each in unfinished:
            while each.is_running():
                if engine.task.cancelled:  # the client has disconnected, because no key is left to release
                    return
                yield engine.now() + WORK_POLL
        self._call.abandon()


class Lock(_Lock, common.OneKey):
    """A granted lock."""


class MultiLock(_Lock, common.SeveralKeys):
    """The locks on several keys. The loss of one is the loss of all."""


_callbacks: set[asyncio.Task[None]] = set()  # the loop holds tasks only weakly


def _report_loss(callback: Callable[[LockLost], object], error: LockLost) -> None:
    async def run() -> None:
        try:
            result = callback(error)
            if inspect.isawaitable(result):
                await result
            elif not lazy.pending(result):
                lazy.refuse(result, "on_lost", "pass a plain or an async function")
        except Exception:
            log.exception("on_lost failed")

    task = asyncio.create_task(run())
    _callbacks.add(task)
    task.add_done_callback(_callbacks.discard)


class Client(common.BaseClient):
    """A connection to a holdfast cluster. Any event loop may use it, and loops that are open at once get one each."""

    def _reset(self) -> None:
        super()._reset()
        self._networks: list[_Network] = []

    def _network(self) -> _Network:
        if self._closed:
            raise Closed("the client is closed")
        loop = asyncio.get_running_loop()
        own_first = sorted(self._networks, key=lambda each: each.loop is not loop)
        for network in own_first:
            claimed = not network.engine.fault and network.claim()
            if claimed:
                return network

        network = _Network(self._settings)
        self._networks.append(network)
        return network

    async def __aenter__(self) -> Self:
        try:
            await self.ping()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self, *, release: bool = False) -> None:
        """End all calls and locks, and wait up to 2 s for cancellations, releases and the blocks of other tasks.

        The key of a `with` block or a campaign is renewed until that ends, and then released. Other keys expire with
        their leases, since their work may still be running. With release, all keys but those of campaigns are released
        at once.
        """
        if self._closed:
            return
        self._closed = True

        closing = []
        for network in self._networks:
            task = Task(network.engine.close(release, caller=id(asyncio.current_task())))
            claimed = not network.engine.fault and network.claim()
            if claimed:
                closing.append(_wait(network, task))
            else:
                network.post(partial(network.engine.start, task))

        if len(closing) == 1:  # gather would begin only in the loop's next iteration
            await closing[0]
        else:
            await asyncio.gather(*closing)

    async def ping(self) -> None:
        """Wait up to 5 s for the leader to answer."""
        network = self._network()
        with self._observe("ping"):
            await _wait(network, Task(network.engine.ping()))

    def lock(self, key: str, **options: Unpack[LockOptions]) -> AsyncScope[Lock]:
        """Hold key for each `async with` block, or each call of a decorated function, that uses the result.

        Leaving the block or the function raises LockLost if the lock was lost.
        """
        keys = [valid.key(key)]
        return AsyncScope(keys, lambda: self._acquire(Lock, keys, options, scoped=True))

    def lock_all(self, keys: Iterable[str], **options: Unpack[LockOptions]) -> AsyncScope[MultiLock]:
        """Like lock, for several keys. Callers cannot deadlock, whatever the order of their keys."""
        ordered = valid.keys(keys)
        return AsyncScope(ordered, lambda: self._acquire(MultiLock, ordered, options, scoped=True))

    async def acquire(self, key: str, **options: Unpack[LockOptions]) -> Lock:
        """Return the lock on key, which the caller has to release."""
        return await self._acquire(Lock, [valid.key(key)], options)

    async def acquire_all(self, keys: Iterable[str], **options: Unpack[LockOptions]) -> MultiLock:
        """Like acquire, for several keys."""
        return await self._acquire(MultiLock, valid.keys(keys), options)

    async def _acquire[L: _Lock](self, kind: type[L], keys: list[bytes], options: LockOptions, scoped: bool = False,
                                 campaigning: bool = False, period: Duration | EllipsisType = ...) -> L:
        task = asyncio.current_task()
        call = Call(self._network(), keys, options, id(task) if scoped else None, campaigning, period)
        if task and call.group.listing:
            earlier_requests = task.cancelling()  # a job may be part of the clean-up after a cancellation
            call.group.listing.is_cancelled = lambda: task.cancelling() > earlier_requests
        if call.on_lost and "generator" in lazy.kind(call.on_lost):
            raise TypeError("on_lost must not be a generator function, whose body would never run")

        try:
            with call.observe_acquire():
                await _wait(call.network, call.task)
                call.deliver()
        except BaseException:
            call.network.post(call.abandon)
            raise

        if call.on_lost:
            call.notify_loss(partial(_report_loss, call.on_lost))
        lock = kind(self, call)
        if scoped:
            lock._work = BlockWork()
        call.attach_hooks(lock)
        return lock

    @overload
    def once(self, key: str, period: Duration, **options: Unpack[LockOptions]) -> AsyncOnceDecorator:
        ...

    @overload
    def once[T](self, key: str, period: Duration, function: Callable[[Lock], Awaitable[T]],
                **options: Unpack[LockOptions]) -> Coroutine[Any, Any, OnceResult[T]]:
        ...

    def once(self, key: str, period: Duration, function: Callable[[Lock], Any] | EllipsisType = ...,
             **options: Unpack[LockOptions]) -> Coroutine[Any, Any, OnceResult[Any]] | AsyncOnceDecorator:
        """Await function(lock), unless the job has succeeded within the period. Without a function, return a decorator.

        While another machine runs the job, the call waits, by default for an hour, and takes over if that run fails.
        A run that raises, is cancelled or loses its lock is no success, and the call raises.
        """
        keys = [valid.once_key(key)]

        async def once(job: Callable[[Lock], Any]) -> OnceResult[Any]:
            try:
                lock = await self._acquire(Lock, keys, options, scoped=True, period=period)
            except Skipped:
                return OnceResult(False)
            return OnceResult(True, await call_locked(lock, job))

        if function is ...:
            common.validate(options, period)  # now, and not when the job is first due
            return AsyncOnceDecorator(key, once)
        lazy.kind(function)  # refuses what is not a function
        return once(function)

    async def campaign[T](self, key: str, lead: Callable[[Lock], Awaitable[T]], **options: Unpack[LockOptions]) -> T:
        """Wait, however long it takes, to be elected, and return the result of `await lead(lock)`.

        lead is cancelled when lock.expiring is set, and the campaign goes on.
        """
        if "generator" in lazy.kind(lead):
            raise TypeError("lead must be an async function without yield, or its body would run after the release")

        campaign = common.Campaign(key)
        options["wait"] = common.CAMPAIGN_WAIT
        options["retry"] = True
        keys = [valid.key(key)]
        term = AsyncScope(keys, lambda: self._acquire(Lock, keys, options, scoped=True, campaigning=True))
        while True:
            lock = None
            try:
                async with term as lock:
                    result = await _lead(lock, lead)
                    lazy.refuse(result, "lead", "finish the work in lead", awaitable=Coroutine)
                    deposed = lock._deposed()  # before the release, which ends the checks of the clock
                if not deposed:
                    return result
            except Exception as error:
                if not campaign.outlasts(error, lock):
                    raise
            await real_time.sleep(common.CAMPAIGN_PAUSE)

    async def release(self, key: str, token: int | str, *, delay: Duration = 0) -> None:
        """Release a grant by its token, whichever process acquired it."""
        network = self._network()
        with self._observe("release", key):
            await _wait(network, Task(common.release_token(network.engine, key, token, delay)))

    async def renew(self, key: str, token: int | str, *, lease: Duration | None = None) -> None:
        """Renew a grant by its token, for its own lease unless one is given. The lease counts from before this call."""
        network = self._network()
        with self._observe("keep", key):
            await _wait(network, Task(common.renew_token(network.engine, key, token, lease)))

    async def holders(self, key: str) -> Holders:
        """Return the holders of key. The result may be stale, so never enter a critical section because of it."""
        network = self._network()
        with self._observe("holders", key):
            return await _wait(network, Task(list_holders(network.engine, valid.key(key))))

    async def watch(self, key: str) -> AsyncGenerator[Holders, None]:
        """Yield the holders of key, and again after each change. A slow consumer skips states."""
        name = valid.key(key)
        known = 0
        while True:
            network = self._network()
            holders = await _wait(network, Task(next_change(network.engine, name, known)))
            known = holders.version
            yield holders


async def _lead[T](lock: Lock, lead: Callable[[Lock], Awaitable[T]]) -> T:
    """Await lead, and interrupt it with TimeoutError when the lock is expiring."""
    async def interrupt() -> None:
        expiring = await lock.expiring.wait()
        if expiring:
            term.reschedule(0)  # a time in the past

    async with asyncio.timeout(None) as term:
        watcher = asyncio.create_task(interrupt())
        try:
            return await lead(lock)
        finally:
            watcher.cancel()
