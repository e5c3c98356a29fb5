"""A lock from acquire is renewed after a loss until the program is told, on the fake clock and network."""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest
from test_orphans import Leader
from test_outage import renewed

import holdfast
from holdfast import aio
from holdfast._common import Call
from holdfast._core.scheduler import Task
from holdfast._hooks import call_hook


def acquire(hooks: holdfast.Hooks | None = None, kind: type = holdfast.MultiLock, job: object = None,
            **options: Any) -> tuple[Leader, Any]:
    """Return a lock on two keys, with the tokens 1 and 2. A blocking wait for its signals advances the clock."""
    leader = Leader()
    gate = SimpleNamespace(open=lambda: None, wait=lambda seconds: leader.advance(max(seconds, 0.001)))
    network: Any = SimpleNamespace(engine=leader.engine, hooks=hooks or holdfast.Hooks(), post=lambda action: action(),
                                   events=SimpleNamespace(gate=lambda: gate), require=lambda: None)
    call: Any = Call(network, [b"a", b"b"], {"limit": 2, "lease": 3, **options}, job)  # type: ignore[typeddict-item]
    leader.engine.start(call.task)
    for token in 1, 2:
        leader.advance()
        leader.grant(token)
    leader.advance()
    return leader, kind(None, call)


def outage(leader: Leader) -> None:
    leader.fail()
    leader.advance(60)


def check(lock: holdfast.MultiLock) -> None:
    with suppress(holdfast.LockLost):
        lock.check()


def renew(lock: holdfast.MultiLock) -> None:
    with suppress(holdfast.LockLost):
        lock._renewal(None)


@pytest.mark.parametrize("after_loss", [False, True])
@pytest.mark.parametrize(("use", "tells_before", "tells_after"), [
    (repr, False, False),
    (lambda lock: lock.tokens, False, False),
    (lambda lock: lock.held, False, True),
    (check, False, True),
    (renew, False, True),
    (lambda lock: lock.lost, False, False),
    (lambda lock: lock.expiring, False, False),
    (lambda lock: lock.lost.is_set(), False, True),
    (lambda lock: lock.expiring.is_set(), False, True),
    (lambda lock: bool(lock.lost), False, True),
    (lambda lock: lock.lost.wait(0), False, True),
])
def test_renewed_until_told(use: Callable[[holdfast.MultiLock], object], tells_before: bool, tells_after: bool,
                            after_loss: bool) -> None:
    leader, lock = acquire()
    if after_loss:
        outage(leader)
    use(lock)
    if not after_loss:
        outage(leader)

    told = tells_after if after_loss else tells_before
    assert renewed(leader) == (set() if told else {1, 2})


@pytest.mark.parametrize(("options", "tokens"), [
    ({"on_lost": print}, set()),
    ({"hooks": holdfast.Hooks(lost=print)}, {1, 2}),
    ({"hooks": holdfast.Hooks(done=print, jeopardy=print)}, {1, 2}),
])
def test_only_the_locks_own_callback_tells(options: dict[str, Any], tokens: set[int]) -> None:
    leader, _ = acquire(**options)
    outage(leader)
    assert renewed(leader) == tokens


@pytest.mark.parametrize("signal", ["lost", "expiring"])
@pytest.mark.parametrize(("timeout", "tells"), [(None, True), (60, True), (1, False)])
def test_a_wait_tells_unless_it_has_timed_out(signal: str, timeout: float | None, tells: bool) -> None:
    leader, lock = acquire()
    leader.fail()
    assert getattr(lock, signal).wait(timeout) == tells
    leader.advance(60)
    assert renewed(leader) == (set() if tells else {1, 2})


@pytest.mark.parametrize("signal", ["lost", "expiring"])
@pytest.mark.parametrize("cancelled", [False, True])
def test_an_asyncio_wait_tells_unless_it_was_cancelled(signal: str, cancelled: bool) -> None:
    leader, lock = acquire(kind=aio.MultiLock)

    async def main() -> None:
        waiter = asyncio.create_task(getattr(lock, signal).wait())
        await asyncio.sleep(0)
        if cancelled:
            waiter.cancel()
        outage(leader)
        await asyncio.wait([waiter])

    asyncio.run(main())
    assert renewed(leader) == ({1, 2} if cancelled else set())


def inspect(lock: Any) -> None:
    """Make every call that can tell the program of a loss."""
    check(lock)
    renew(lock)
    assert not lock.held and lock.lost.is_set() and lock.expiring.is_set()


@pytest.mark.parametrize("kind", [holdfast.MultiLock, aio.MultiLock])
def test_the_calls_of_a_hook_tell_nothing(kind: type, caplog: pytest.LogCaptureFixture) -> None:
    leader, lock = acquire(kind=kind)
    outage(leader)
    call_hook(inspect, lock)
    assert renewed(leader) == {1, 2} and "the hook" not in caplog.text


@pytest.mark.parametrize("by_hook", [False, True])
def test_a_renewal_that_finds_the_loss_tells_unless_a_hook_has_asked_for_it(by_hook: bool) -> None:
    leader, lock = acquire()
    renewals: list[Task[None]] = []

    def start() -> None:
        renewals.append(Task(lock._renewal(None)))

    if by_hook:
        call_hook(start)
    else:
        start()
    outage(leader)  # the lock is lost before the core gets to the renewal
    leader.engine.start(renewals[0])
    leader.advance()
    assert isinstance(renewals[0].error, holdfast.LockLost)
    assert renewed(leader) == ({1, 2} if by_hook else set())


def test_another_thread_is_told_while_a_hook_runs() -> None:
    leader, lock = acquire()
    outage(leader)

    def slow_hook() -> None:
        standby = threading.Thread(target=check, args=[lock])
        standby.start()
        standby.join()

    call_hook(slow_hook)
    assert renewed(leader) == set()


def test_a_task_that_a_hook_has_created_is_told() -> None:
    leader, lock = acquire(kind=aio.MultiLock)
    outage(leader)

    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            call_hook(lambda: group.create_task(lock.lost.wait()))

    asyncio.run(main())
    assert renewed(leader) == set()


def test_a_hook_is_told_of_a_lock_that_it_has_acquired() -> None:
    leaders: list[Leader] = []

    def stand_by() -> None:
        leader, lock = acquire()
        outage(leader)
        check(lock)
        leaders.append(leader)

    call_hook(stand_by)
    assert renewed(leaders[0]) == set()
