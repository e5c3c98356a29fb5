"""Outages that are longer than the lease, on the fake clock and network."""

import re
from collections.abc import Callable

import pytest
from test_orphans import Leader

from holdfast._core import background_releases
from holdfast._core.acquire import Acquire
from holdfast._core.lease import Lease
from holdfast._core.options import Spec
from holdfast._core.scheduler import Task


def enter_block(keys: int, renew: bool = True, at_most: float = 0) -> tuple[Leader, list[Lease]]:
    """Return a block's leases, with tokens from 1."""
    leader = Leader()
    spec = Spec(limit=2, lease=3, renew=renew, at_most=at_most)
    call = Acquire(leader.engine, [b"%d" % n for n in range(keys)], spec)
    call.group.job = "a block"
    leader.engine.start(call.task)
    for token in range(1, keys + 1):
        leader.advance()
        leader.grant(token)
    leader.advance()
    return leader, call.leases


def lose_in_outage(keys: int, renew: bool = True) -> tuple[Leader, list[Lease]]:
    """Return a block's leases after ten minutes of an outage."""
    leader, leases = enter_block(keys, renew)
    leader.fail()
    leader.advance(600)
    assert all(lease.failure() for lease in leases)
    return leader, leases


def renewed(leader: Leader, broken: int = 0) -> set[int]:
    """Answer keeps for half a lease, and return their tokens."""
    leader.down, tokens = False, set()
    for _ in range(150):
        leader.advance(0.01)
        for _, owner, token in [header for op, header in leader.requests if op == "K"]:
            if owner in leader.session.pending:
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


@pytest.mark.parametrize("start", [enter_block, lose_in_outage])
def test_a_closed_client_renews_until_the_block_ends(start: Callable) -> None:
    leader, leases = start(2)
    closing = leader.close_client()
    assert all(lease.failure() for lease in leases)
    for _ in range(2):
        assert renewed(leader) == {1, 2}
    assert closing.done
    leader.fail()
    leader.advance(60)
    assert renewed(leader) == {1, 2}
    for lease in leases:
        lease.discard(used=True)
    leader.serve(0.2)
    assert not leader.grants and leader.engine.closed and not leader.engine.tasks


def test_a_closed_client_ends_once_the_grant_is_gone() -> None:
    leader, _ = enter_block(1)
    leader.close_client()
    for _ in range(2):
        assert renewed(leader)
    renewed(leader, broken=1)
    leader.advance(0.1)
    assert leader.engine.closed and not leader.engine.tasks


@pytest.mark.parametrize("broken", [False, True])
def test_warnings_last_as_long_as_the_renewals(caplog: pytest.LogCaptureFixture, broken: bool) -> None:
    leader, leases = lose_in_outage(1)
    leader.advance(100)
    if broken:
        renewed(leader, broken=1)
    else:
        leases[0].discard(used=True)
    leader.advance(300)
    ages = re.findall(r"'0' was lost (\d+) s ago, but is still renewed", caplog.text)
    assert ages == ["3", "9", "21", "45", "93", "189", "381", "681"]


def test_a_block_that_stopped_in_the_grace_period_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    leader, leases = enter_block(1)
    leader.advance(2.15)
    assert leases[0].expiring()
    for _ in range(3):
        renewed(leader)
    assert not leases[0].failure() and "still renewed" in caplog.text


def test_background_releases_are_bounded_and_outlast_a_discarded_client(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background_releases, "MAX_WORKERS", 2)
    monkeypatch.setattr(background_releases, "MAX_RELEASES", 4)
    leader, leases = lose_in_outage(5)
    for lease in leases:
        lease.discard(used=True)
    leader.engine.start(Task(leader.engine.close_when_idle()))
    leader.advance(60)
    leader.down = False
    leader.serve(2)
    assert len(leader.grants) == 1 and leader.engine.closed


def test_background_releases_do_not_delay_close() -> None:
    leader, leases = lose_in_outage(1)
    leases[0].discard(used=True)
    leader.advance(6)
    closing = leader.close_client()
    leader.advance(0.01)
    assert closing.done and not leader.engine.tasks
