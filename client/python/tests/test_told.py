"""A lock from acquire is renewed after a loss until the program is told, on the fake clock and network."""

from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest
from test_orphans import Leader
from test_outage import renewed

import holdfast
from holdfast._common import Call


def acquire(hooks: holdfast.Hooks | None = None, **options: Any) -> tuple[Leader, holdfast.MultiLock]:
    """Return a lock on two keys, with the tokens 1 and 2."""
    leader = Leader()
    network: Any = SimpleNamespace(engine=leader.engine, hooks=hooks or holdfast.Hooks(), post=lambda action: action())
    call: Any = Call(network, [b"a", b"b"], {"limit": 2, "lease": 3, **options})  # type: ignore[typeddict-item]
    leader.engine.start(call.task)
    for token in 1, 2:
        leader.advance()
        leader.grant(token)
    leader.advance()
    return leader, holdfast.MultiLock(None, call)  # type: ignore[arg-type]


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
    (lambda lock: lock.lost, True, True),
    (lambda lock: lock.expiring, True, True),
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
    ({"hooks": holdfast.Hooks(lost=print)}, set()),
    ({"hooks": holdfast.Hooks(done=print, jeopardy=print)}, {1, 2}),
])
def test_only_callbacks_for_a_loss_tell(options: dict[str, Any], tokens: set[int]) -> None:
    leader, _ = acquire(**options)
    outage(leader)
    assert renewed(leader) == tokens
