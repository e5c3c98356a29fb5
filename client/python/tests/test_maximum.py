"""The maximum hold, on the fake clock and network."""

import math

import pytest
from test_core import World
from test_holding import serve, two_keys
from test_outage import enter_block, renewed

from holdfast._core.options import Spec


@pytest.mark.parametrize("options", [{"at_most": -1}, {"at_most": math.nan}, {"at_most": 1, "at_least": 2}])
def test_an_impossible_limit_is_refused(options: dict[str, float]) -> None:
    with pytest.raises(ValueError, match="at_most"):
        Spec(**options)


def test_the_limit_counts_from_the_last_key() -> None:
    world = World()
    call = two_keys(world, at_most=5, lease=6)
    serve(world, 4.9)
    assert not any(lease.expiring() for lease in call.leases)
    world.time += 0.2  # as after a suspend: no timer has run
    assert all("maximum hold of 5 s" in str(lease.failure()) for lease in call.leases)


@pytest.mark.parametrize("before", ["held", "lost", "closed", "paused"])
def test_renewals_and_their_warnings_end_at_the_limit(before: str, caplog: pytest.LogCaptureFixture) -> None:
    leader, leases = enter_block(2, at_most=4.6)
    if before == "closed":
        leader.close_client()
    if before == "lost":
        leader.fail()
        leader.advance(4.5)
    elif before == "paused":
        leader.time += 5
    else:
        assert [renewed(leader) for _ in range(3)] == [{1, 2}] * 3
    leader.requests.clear()
    caplog.clear()
    leader.advance(0.2)
    leader.down = False
    leader.advance(60)
    assert not leader.requests and not leader.engine.leases
    assert all(lease.failure() for lease in leases)
    assert "still renewed" not in caplog.text
    assert leader.engine.closed == (before == "closed")


@pytest.mark.parametrize("closed_first", [False, True])
def test_a_closed_client_releases_a_block_that_stops_in_time(closed_first: bool) -> None:
    leader, (lease,) = enter_block(1, at_most=4.2)
    if closed_first:
        leader.close_client()
    for _ in range(3):
        renewed(leader)
    if not closed_first:
        leader.close_client()
    leader.serve(0.5)
    assert leader.grants
    lease.discard(used=True)
    leader.serve(0.2)
    assert not leader.grants and leader.engine.closed


def test_a_release_leaves_no_timer_behind() -> None:
    leader, (lease,) = enter_block(1, at_most=7 * 86400)
    lease.discard(used=True)
    leader.serve(0.1)
    assert lease.maximum_timer.done and not lease.failure()
