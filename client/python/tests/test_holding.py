"""Owners, the minimum hold and several keys, on the fake clock and network."""

import os

import pytest
from test_core import World

import holdfast
from holdfast._core import wire
from holdfast._core.acquire import Acquire
from holdfast._core.options import Spec
from holdfast._core.scheduler import Task


@pytest.fixture
def world() -> World:
    return World()


def keeps(world: World) -> list[tuple[int, int]]:
    """Return the token and the length of each renewal."""
    return [(header[2], header[0]) for op, header in world.requests if op == "K"]


def serve(world: World, seconds: float) -> None:
    """Confirm every renewal."""
    for _ in range(round(seconds * 10)):
        world.advance(0.1)
        while world.session.pending and list(world.session.pending.values())[-1].op == wire.OP_KEEP:
            world.reply("K")


def two_keys(world: World, **options: float) -> Acquire:
    """Grant the first key at once, and the second after 10 s."""
    call = Acquire(world.engine, [b"a", b"b"], Spec(**options))
    world.engine.start(call.task)
    world.advance()
    world.reply("A", 1, 0)
    serve(world, 10)
    world.requests.clear()
    world.reply("A", 2, 10_000)
    return call


@pytest.mark.parametrize("waiting", [False, True])
def test_copies_of_a_process_share_no_owner(world: World, waiting: bool) -> None:
    """The engine is copied whole, as in a memory image, because no Network tells it of the fork."""
    call = Acquire(world.engine, [b"k"], Spec())
    world.engine.start(call.task)
    if waiting:  # for a leader
        world.engine.run()
    reader, writer = os.pipe()
    child = os.fork()
    try:
        world.advance()
        os.write(writer, world.requests[0][1][2].to_bytes(8))
    finally:
        if child == 0:
            os._exit(0)
    os.waitpid(child, 0)
    owners = os.read(reader, 16)
    os.close(reader)
    os.close(writer)
    assert len(owners) == 16 and owners[:8] != owners[8:]


@pytest.mark.parametrize(("at_least", "first_lease"), [(59.5, 60), (2, 3)])
def test_first_lease_covers_the_minimum(world: World, at_least: float, first_lease: int) -> None:
    call = world.acquire(at_least=at_least, lease=3, wait=5)
    assert world.requests[-1][1][1] == first_lease
    world.reply("A", 7, 0)
    assert call.task.done and not call.task.error
    serve(world, 1.5)
    assert keeps(world) == [(7, 3)]


def extending(world: World, **options: float) -> Acquire:
    """Grant two keys with a minimum hold, and leave the extension of the first unanswered."""
    call = Acquire(world.engine, [b"a", b"b"], Spec(at_least=60, **options))
    world.engine.start(call.task)
    world.advance()
    world.reply("A", 1, 0)
    world.reply("A", 2, 0)
    return call


@pytest.mark.parametrize("answer, error", [("E", holdfast.Refused), ("N", holdfast.Indeterminate),
                                           ("", holdfast.Cancelled)])
def test_failed_extension_frees_the_keys_at_once(world: World, answer: str, error: type) -> None:
    call = extending(world)
    if answer == "E":
        world.session.received(b"E\1" + world.requests[-1][1][1].to_bytes(8) + b"too long\n")
    elif answer:
        world.reply(answer)
    else:
        world.engine.cancel(call.task)
    world.advance()
    assert isinstance(call.task.error, error) and world.ops == "AAKRR"


def test_unanswered_extension_goes_on_after_delivery(world: World) -> None:
    call = extending(world, wait=0, renew=False)
    world.advance(3.5)
    call.deliver()
    assert call.task.done and not call.task.error
    serve(world, 20)
    assert len(keeps(world)) > 1 and set(keeps(world)) == {(1, 60)} and not call.leases[0].failure()


def test_minimum_of_several_keys_starts_with_the_last(world: World) -> None:
    call = two_keys(world, at_least=5, lease=6, wait=30)
    serve(world, 0.1)
    assert keeps(world) == [(1, 6)] and [lease.hold_until for lease in call.leases] == pytest.approx([15, 15])


def test_several_keys_without_renewal_all_start_with_a_whole_lease(world: World) -> None:
    call = two_keys(world, lease=4, renew=False)
    serve(world, 3.5)
    assert not call.task.error and not any(lease.failure() for lease in call.leases)
    serve(world, 0.5)
    assert keeps(world) == [(1, 4)] and all(lease.failure() for lease in call.leases)


def test_a_later_key_waits_only_for_the_rest_of_the_wait(world: World) -> None:
    world.engine.start(Acquire(world.engine, [b"a", b"b"], Spec(wait=1)).task)
    world.advance(0.75)
    world.reply("A", 1, 750)
    assert [(op, header[0]) for op, header in world.requests] == [("A", 1), ("X", 250)]


def test_discarded_client_closes_after_its_last_lock(world: World) -> None:
    lease = world.acquire(lease=3).leases
    world.reply("A", 7, 0)
    world.engine.start(Task(world.engine.close_when_idle()))
    serve(world, 30)
    assert not lease[0].failure()
    world.advance(4)
    assert world.engine.closed
