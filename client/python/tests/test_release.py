"""Releases with a delay that has passed or with invalid arguments, on the fake clock and network."""

import asyncio
import math
from datetime import timedelta
from typing import Any

import pytest
from test_outage import renewed
from test_told import acquire, outage

import holdfast
from holdfast import _common, aio
from holdfast._core.scheduler import Task

each_lock = pytest.mark.parametrize("kind", [holdfast.MultiLock, aio.MultiLock], ids=["threads", "asyncio"])
each_slip = pytest.mark.parametrize("arguments", [
    {"delay": 86401}, {"delay": math.nan}, {"delay": "5"}, {"delay": None}, {"dealy": 5},
], ids=str)


def refuse_release(lock: Any, **arguments: object) -> None:
    with pytest.raises((TypeError, ValueError)):
        result = lock.release(**arguments)
        if isinstance(lock, aio.MultiLock):
            asyncio.run(result)


@pytest.mark.parametrize(("delay", "op"), [(-1, "R"), (timedelta(days=-2), "R"), (-math.inf, "R"), (1, "D")])
def test_a_delay_that_has_passed_means_now(delay: float | timedelta, op: str) -> None:
    leader, lock = acquire()
    leader.engine.start(Task(lock._release(delay)))
    leader.engine.start(Task(_common.release_token(leader.engine, "c", 3, delay)))
    leader.advance()
    assert leader.ops == "XX" + 3 * op


def test_a_delay_that_has_passed_does_not_shorten_the_minimum_hold() -> None:
    leader, lock = acquire(at_least=60)
    leader.engine.start(Task(lock._release(-100)))
    leader.advance()
    assert leader.ops.endswith("DD")


@each_lock
@each_slip
def test_a_refused_release_lets_the_lock_expire(kind: type, arguments: dict[str, object]) -> None:
    leader, lock = acquire(kind=kind)
    refuse_release(lock, **arguments)
    leader.advance(2.6)
    assert lock.held
    leader.advance(60)
    assert leader.ops == "XX" and not leader.engine.leases and not lock.held


@each_lock
def test_a_refused_release_ends_the_renewals_after_a_loss(kind: type) -> None:
    leader, lock = acquire(kind=kind)
    outage(leader)
    refuse_release(lock, delay=math.nan)
    assert not renewed(leader)


@each_lock
@each_slip
def test_a_block_is_renewed_after_a_refused_release(kind: type, arguments: dict[str, object]) -> None:
    leader, lock = acquire(kind=kind, job="a block")
    refuse_release(lock, **arguments)
    assert renewed(leader) == {1, 2} and lock.held


def test_a_corrected_release_works() -> None:
    leader, lock = acquire()
    refuse_release(lock, delay=math.nan)
    task = leader.engine.start(Task(lock._release(0)))
    leader.serve(0.1)
    assert task.done and not task.error and not leader.grants
