"""Outages that are longer than the lease, on the fake clock and network."""

import pytest
from test_orphans import Leader

from holdfast._core import backlog
from holdfast._core.acquire import Acquire
from holdfast._core.lease import Lease
from holdfast._core.options import Spec
from holdfast._core.scheduler import Task


def lose_in_outage(keys: int, renew: bool = True) -> tuple[Leader, list[Lease]]:
    """Return a block's leases, with tokens from 1, after ten minutes of an outage."""
    leader = Leader()
    call = Acquire(leader.engine, [b"%d" % n for n in range(keys)], Spec(limit=2, lease=3, renew=renew))
    call.runner = "a block"
    leader.engine.start(call.task)
    for token in range(1, keys + 1):
        leader.advance()
        leader.grant(token)
    leader.fail()
    leader.advance(600)
    assert all(lease.failure() for lease in call.leases)
    return leader, call.leases


def renewed(leader: Leader, broken: int = 0) -> set[int]:
    """Answer keeps for half a lease, and return their tokens."""
    leader.down, tokens = False, set()
    for _ in range(150):
        leader.advance(0.01)
        for _, owner, token in [header for op, header in leader.requests if op == "K"]:
            if owner in leader.link.pending:
                tokens.add(token)
                leader.answer(owner, "N" if token == broken else "K")
    return tokens


def test_each_key_is_renewed_until_it_is_gone() -> None:
    leader, leases = lose_in_outage(2)
    assert renewed(leader, broken=1) == {1, 2}
    assert renewed(leader) == {2} and leases[1].failure()


def test_a_block_without_renewal_gets_none() -> None:
    leader, _ = lose_in_outage(1, renew=False)
    assert not renewed(leader)


def test_close_ends_the_renewals_and_leaves_the_release_to_the_block() -> None:
    leader, leases = lose_in_outage(1)
    assert renewed(leader)
    leader.close_client()
    assert not renewed(leader) and leader.grants
    leases[0].discard(used=True)
    leader.serve(0.1)
    assert not leader.grants


def test_the_backlog_is_bounded_and_outlasts_a_discarded_client(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "MAX_WORKERS", 2)
    monkeypatch.setattr(backlog, "MAX_RELEASES", 4)
    leader, leases = lose_in_outage(5)
    for lease in leases:
        lease.discard(used=True)
    leader.engine.start(Task(leader.engine.close_when_idle()))
    leader.advance(60)
    leader.down = False
    leader.serve(2)
    assert len(leader.grants) == 1 and leader.engine.closed


def test_the_backlog_does_not_delay_close() -> None:
    leader, leases = lose_in_outage(1)
    leases[0].discard(used=True)
    leader.advance(6)
    closing = leader.close_client()
    leader.advance(0.01)
    assert closing.done and not leader.engine.tasks
