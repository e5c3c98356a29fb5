"""Callers skip their work after a Timeout, so a call that has reached no leader must not raise one."""

import asyncio
from contextlib import closing

import pytest
from conftest import reserved_ports
from test_orphans import Leader

import holdfast
import holdfast.aio
from holdfast._core.acquire import Acquire
from holdfast._core.options import Spec
from holdfast._core.scheduler import Task


def connected():
    leader = Leader()
    leader.engine.start(Task(leader.engine.ping()))
    leader.advance()
    return leader


def never_reached():
    leader = Leader()
    leader.down = True
    return leader


def disconnected():
    leader = connected()
    leader.fail()
    return leader


def silent():
    leader = connected()
    leader.write = lambda *_: True
    leader.session.ping()
    leader.advance(1)
    return leader


def error_after_stall(leader, wait, stall):
    """Return the error of a call whose process stalls before the core starts it."""
    call = Acquire(leader.engine, [b"k"], Spec(wait=wait))
    leader.time += stall
    leader.engine.start(call.task)
    leader.advance(10)
    assert not leader.requests
    return call.task.error


@pytest.mark.parametrize("outage", [never_reached, disconnected, silent])
@pytest.mark.parametrize("wait", [0, 0.05, 2])
@pytest.mark.parametrize("stall", [0, 0.06, 6])
def test_a_call_without_a_leader_is_unavailable(outage, wait, stall):
    assert type(error_after_stall(outage(), wait, stall)) is holdfast.Unavailable


@pytest.mark.parametrize("wait", [1e-6, 0.05, 2])
def test_a_wait_that_ends_unsent_beside_a_leader_becomes_one_attempt(wait):
    leader = connected()
    call = Acquire(leader.engine, [b"k"], Spec(wait=wait, limit=2))
    leader.time += wait + 0.01
    leader.engine.start(call.task)
    leader.advance()
    leader.grant(7)
    leader.advance()
    assert call.task.error is None and len(call.leases) == len(leader.owners) == 1


def test_a_wait_that_has_long_ended_unsent_says_so():
    error = error_after_stall(connected(), wait=0.05, stall=0.5)
    assert type(error) is holdfast.Unavailable and "before the request was sent" in str(error)


def test_an_immediate_attempt_that_was_never_sent_is_no_timeout():
    assert type(error_after_stall(connected(), wait=0, stall=6)) is holdfast.Unavailable


def grant_first_key(after, keys=(b"a", b"b")):
    """Return a call with a wait of 0.3 s, whose first key is granted after that many seconds."""
    leader = Leader()
    call = Acquire(leader.engine, list(keys), Spec(wait=0.3, limit=2))
    leader.engine.start(call.task)
    leader.advance(after)
    leader.grant(7)
    return leader, call


@pytest.mark.parametrize("after", [0.3, 0.32, 0.6, 4])
@pytest.mark.parametrize("reconnects", [False, True])
@pytest.mark.parametrize("free", [False, True])
def test_each_key_after_the_end_of_the_wait_gets_one_attempt(after, reconnects, free):
    leader, call = grant_first_key(after, [b"a", b"b", b"c"])
    if reconnects:
        leader.hang_up()
    leader.advance(0.3)
    leader.grant(8)
    leader.advance(0.3)
    if free:
        leader.grant(9)
    else:
        leader.answer(leader.owners[-1], "T")
    leader.serve(0.1)

    assert [header[0] for op, header in leader.requests if op == "X"] == [300, 0, 0]  # the waits
    assert call.task.done and type(call.task.error) is (type(None) if free else holdfast.Timeout)
    assert len(leader.grants) == (3 if free else 0)


def test_a_key_after_the_end_of_the_wait_is_checked_against_enclosing_locks():
    leader, call = grant_first_key(0.32)
    call.enclosing = {b"b": {3: 4}}
    leader.advance()
    leader.list_holders([])
    leader.grant(8)
    leader.advance()
    assert call.task.done and call.task.error is None


def test_a_later_key_without_a_leader_is_unavailable_by_the_deadline_of_the_call():
    leader, call = grant_first_key(0.32)
    leader.down = True
    leader.hang_up()
    leader.advance(5)
    assert type(call.task.error) is holdfast.Unavailable and len(leader.owners) == 1


@pytest.mark.parametrize("wait", [0.05, 2])
@pytest.mark.parametrize("left", [0.001, 0.045])  # the wait ends in the pause before a new attempt, or after it
@pytest.mark.parametrize("granted", [False, True])
@pytest.mark.parametrize("outage, error", [(1, holdfast.Unavailable), (10, holdfast.Indeterminate)])
def test_a_wait_that_ends_in_a_failover_is_definite_only_if_a_leader_confirms(wait, left, granted, outage, error):
    leader = Leader()
    call = leader.acquire(wait=wait, limit=2)
    leader.advance(wait - left)
    if granted:
        leader.grants[leader.owners[0]] = 7
    leader.fail()
    leader.advance(outage)
    leader.down = False
    leader.serve(4)
    assert type(call.task.error) is error and not leader.grants


@pytest.fixture
def endpoint():
    """An address at which nothing listens."""
    with reserved_ports(1) as port:
        yield f"127.0.0.1:{port}"


def test_both_clients_are_unavailable_without_a_node_however_short_the_wait(endpoint):
    with closing(holdfast.Client(endpoint)) as client, pytest.raises(holdfast.Unavailable):
        client.acquire("k", wait=1e-6)

    async def main():
        client = holdfast.aio.Client(endpoint)
        with pytest.raises(holdfast.Unavailable):
            await client.acquire("k", wait=1e-6)
        await client.close()

    asyncio.run(main())
