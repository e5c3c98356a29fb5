"""The core on a fake clock and network: the rules that take too long, or are too exact, for real time."""

import itertools
import struct
from collections.abc import Callable
from functools import partial

import pytest

import holdfast
from holdfast import _common
from holdfast._core import wire
from holdfast._core.acquire import Acquire
from holdfast._core.engine import Engine
from holdfast._core.options import Config, Spec
from holdfast._core.scheduler import Task
from holdfast._core.session import Lookup, Rejected, Session, Unreachable


class World:
    """One leader, which answers handshakes and pings by itself and leaves other requests to the test."""

    def __init__(self) -> None:
        self.time = 0.0
        self.cluster_id, self.cluster_name = 1, b"prod"
        self.revision = 4  # in the handshake of each new session
        self.engine = Engine(Config(["node:1"]), self, lambda: self.time)
        self.requests: list[tuple[str, tuple[int, ...]]] = []
        self.resets = 0
        self.full = False
        self.events: list[Callable[[], None]] = []

    def look_up(self, lookup: Lookup) -> None:
        lookup.ips = [(0, lookup.name)]

    def dial(self, session: Session) -> None:
        self.session = session
        self.events.append(lambda: session.opened())

    def write(self, session: Session, data: bytes, droppable: bool) -> bool:
        if self.full and droppable:
            session.congested = True
            return False
        while data:
            layout = wire._REQUESTS[data[:1]]
            op, *header = layout.unpack_from(data)
            data = data[data.index(b"\n", layout.size) + 1:]
            if op in b"HP":
                self.events.append(partial(session.received, self.answer_at_once(op, header[-1])))
            else:
                self.session = session
                self.requests.append((op.decode(), tuple(header)))
        return True

    def answer_at_once(self, op: bytes, owner: int) -> bytes:
        if op == wire.OP_HELLO:
            return struct.pack(">cQQQB", b"I", owner, 0, self.cluster_id, self.revision) + self.cluster_name + b"\n"
        if owner >> 16 == wire.PROBE_OWNER >> 16:
            return struct.pack(">cQQQ", b"L", owner, 1, 1) + b"\n"
        return struct.pack(">cQ", b"P", owner) + b"\n"

    def close(self, session: Session, reset: bool) -> None:
        self.resets += reset

    def advance(self, seconds: float = 0) -> None:
        end = self.time + seconds
        while True:
            self.engine.run()
            if self.events:
                self.events.pop(0)()
            elif self.time < end:
                self.time = min(max(self.engine.due, self.time + 0.001), end)
                self.engine.tick(self.read_all)
            else:
                return

    def read_all(self) -> None:
        while self.events:
            self.events.pop(0)()

    def acquire(self, **options: float) -> Acquire:
        call = Acquire(self.engine, [b"k"], Spec(**options))
        self.engine.start(call.task)
        self.advance()
        return call

    def reply(self, op: str, *fields: int) -> None:
        """Answer the latest request."""
        owner = list(self.session.pending)[-1]
        self.session.received(op.encode() + wire._REPLIES[ord(op)].header.pack(owner, *fields) + b"\n")
        self.advance()

    def hang_up(self) -> None:
        self.session.close(holdfast.Unavailable("closed"))

    @property
    def ops(self) -> str:
        return "".join(op for op, _ in self.requests)


@pytest.fixture
def world() -> World:
    return World()


@pytest.mark.parametrize("wait, sent", [(0.001, True), (0, False), (1, False)])
def test_only_a_short_wait_skips_the_ping_of_an_idle_session(world: World, wait: float, sent: bool) -> None:
    world.engine.start(Task(world.engine.ping()))
    world.advance(2)
    world.engine.start(Acquire(world.engine, [b"k"], Spec(wait=wait)).task)
    world.engine.run()
    assert bool(world.requests) == sent


@pytest.mark.parametrize("options", [{}, {"period": 600}, {"at_least": 60, "listed": True}])
@pytest.mark.parametrize("revision", [1, 2, 3])
def test_a_node_below_revision_4_gets_no_request(world: World, revision: int, options: dict[str, float]) -> None:
    world.revision = revision
    call = world.acquire(**options)
    world.advance(1)
    assert type(call.task.error) is holdfast.Unsupported and not world.requests
    assert "the node is too old for this client; upgrade it to release 0.20 or later" in str(call.task.error)


@pytest.mark.parametrize("revision", [4, 5])
def test_a_node_is_accepted_after_its_upgrade(world: World, revision: int) -> None:
    world.revision = 3
    refused = world.acquire()
    world.advance(1)
    world.revision = revision
    world.acquire()
    world.advance(1)
    assert refused.task.error and len(world.requests) == 1


def test_a_campaign_logs_an_outage_every_minute(world: World, caplog: pytest.LogCaptureFixture) -> None:
    world.dial = lambda session: world.events.append(lambda: session.close(holdfast.Unavailable("refused")))
    call = Acquire(world.engine, [b"k"], Spec(wait=255))
    call.group.campaigning = True
    world.engine.start(call.task)
    world.advance(66)
    assert caplog.text.count("still campaigning for 'k': no leader reachable: node:1: refused") == 2


def test_a_campaign_warns_of_lasting_busy(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    campaign = _common.Campaign("k")
    monkeypatch.setattr(_common, "now", lambda: second)
    warned = []
    for second in range(130):
        caplog.clear()
        assert campaign.outlasts(holdfast.Timeout("taken") if second == 2 else holdfast.Busy("paused"), None)
        if "paused" in caplog.text:
            warned.append(second)
    assert warned == [6, 66, 126]


@pytest.mark.parametrize("waited_ms, deadline", [(0, 9.5), (2000, 11.5), (60000, 12.5)])
def test_lease_counts_from_the_send_plus_the_time_queued(world: World, waited_ms: int, deadline: float) -> None:
    call = world.acquire(lease=10, renew=False)
    world.advance(3)
    world.reply("A", 7, waited_ms)
    lease = call.leases[0]
    world.time = deadline - 2.01
    assert not lease.expiring()
    world.time = deadline - 0.01
    assert lease.expiring() and not lease.failure()
    world.time = deadline  # as after a suspend: no timer has run
    assert lease.failure()


def test_late_renewal_does_not_revive_a_lock(world: World) -> None:
    call = world.acquire(lease=3)
    world.reply("A", 7, 0)
    world.advance(1.1)
    world.time = 2.8
    world.reply("K")
    world.advance(10)
    assert call.leases[0].failure() and world.ops == "AK"


def test_unanswered_acquire_resets_its_session_at_the_deadline(world: World) -> None:
    call = world.acquire(wait=10)
    world.advance(14.99)
    assert not call.task.done
    world.advance(0.1)
    assert isinstance(call.task.error, holdfast.Indeterminate) and world.resets == 1 and world.ops == "AF"
    world.reply("S", 7, world.requests[0][1][2], 1000, 0)
    assert world.ops == "AFR" and world.requests[-1][1][1] == 7


def answer_during_pause(op: str, silent: bool, reading: int) -> tuple[World, Task] | None:
    """Pause at that reading of the clock after an acquire or a release is sent, if it comes within 3 s."""
    world = World()
    held = world.acquire(lease=200)
    world.reply("A", 7, 0)
    session, readings = world.session, itertools.count()

    def now() -> float:
        if len(world.requests) == 2 and next(readings) == reading:
            world.time += 30
            reply = struct.pack(">cQ", op.encode(), next(iter(session.pending))) + b"\n"
            world.events.append(lambda: session.received(reply))
        return world.time

    world.engine.now = now
    world.write = lambda *args: silent and args[1][:1] == b"P" or World.write(world, *args)
    task = Acquire(world.engine, [b"other"], Spec(wait=0)).task if op == "T" else Task(held.leases[0].release(0))
    world.engine.start(task)
    world.advance(3)
    return (world, task) if world.time >= 30 else None


@pytest.mark.parametrize("silent", [False, True])
@pytest.mark.parametrize("op, error", [("T", holdfast.Timeout), ("R", type(None))])
def test_reply_that_arrives_during_a_pause_counts(op: str, error: type, silent: bool) -> None:
    reading = 0
    while paused := answer_during_pause(op, silent, reading):
        world, task = paused
        world.advance(1)
        assert task.done and type(task.error) is error, reading
        reading += 1
    assert reading > 10


def test_long_wait_is_cancelled_at_its_end_and_renewed_before_delivery(world: World) -> None:
    call = world.acquire(wait=300, lease=10)
    world.advance(300)
    assert world.ops == "XC"
    world.reply("G", 7, 1000, 0)
    assert world.ops == "XCK" and not call.task.done
    world.reply("K")
    assert call.task.done and call.leases[0].valid_until == pytest.approx(309.5)


def test_long_lease_is_renewed_every_85_s(world: World) -> None:
    world.acquire(lease=3600)
    world.reply("G", 7, 0, 0)
    world.advance(84.9)
    assert world.ops == "X"
    world.advance(0.2)
    assert world.ops == "XL"


@pytest.mark.parametrize("confirmed", [True, False])
def test_timeout_after_a_new_attempt_needs_confirmation(world: World, confirmed: bool) -> None:
    call = world.acquire(wait=2)
    world.advance(0.5)
    world.hang_up()
    while "F" not in world.ops:
        world.advance(0.001)
    world.reply("S", 0, 0, 0, 0)
    world.advance(0.1)
    wait_ms, _, _, queued_ms, owner, _ = world.requests[-1][1]
    assert wait_ms + queued_ms == pytest.approx(2000, abs=1) and queued_ms > 500 and owner != world.requests[0][1][2]
    world.reply("T")
    while not call.task.done:
        world.advance(0.05)
        if confirmed and world.session.pending:
            world.reply("S", 0, 0, 0, 0)
    assert type(call.task.error) is (holdfast.Timeout if confirmed else holdfast.Indeterminate)
    assert world.time >= 2


def test_acquire_that_met_a_full_buffer_is_never_sent_late(world: World) -> None:
    world.full = True
    call = world.acquire(wait=1)
    world.advance(2)
    world.full = False
    world.session.flushed()
    world.advance(1)
    assert type(call.task.error) is holdfast.Unavailable and world.ops == ""


def test_http_reply_from_a_known_cluster_is_an_outage(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.acquire()
    world.reply("T")
    world.hang_up()
    with monkeypatch.context() as patch:  # as a proxy without a backend answers
        patch.setattr(world, "write",
                      lambda session, *_: world.events.append(lambda: session.received(b"HTTP/1.1 503")))
        call = world.acquire()
        world.advance(2)
    world.advance(1)
    assert not call.task.done and world.ops == "AX"


def test_a_rejection_is_reported_although_another_address_of_the_name_has_no_node(world: World) -> None:
    errors = {(0, "127.0.0.1"): Rejected("bad certificate"), (1, "::1"): Unreachable("refused")}
    world.look_up = lambda lookup: lookup.ips.extend(errors)
    world.dial = lambda session: session.close(errors[session.ip])
    assert "bad certificate" in str(world.acquire().task.error)


def test_abandoned_grant_is_released_without_its_delay(world: World) -> None:
    call = world.acquire(at_least=60)
    world.reply("A", 7, 0)
    world.time = 40
    with pytest.raises(holdfast.Indeterminate):
        call.deliver()
    call.abandon()
    world.advance()
    assert world.ops == "AR"


def test_replaced_cluster_ends_locks_and_gets_no_token(world: World) -> None:
    lease = world.acquire().leases
    world.reply("A", 7, 0)
    world.cluster_id, world.cluster_name = 2, b"staging"
    world.hang_up()
    world.advance(6)
    assert "replaced" in str(lease[0].failure())
    release = world.engine.start(Task(lease[0].release(0)))
    world.advance(1)
    assert isinstance(release.error, holdfast.NotHeld) and world.ops == "A"


def test_a_wait_for_the_gil_does_not_count_against_the_node(world: World) -> None:
    world.acquire(lease=15)
    world.reply("A", 7, 0)
    world.advance(5.01)
    assert world.ops == "AK"
    session = world.session

    world.time += 2  # nothing is read meanwhile
    world.engine.wake(session.task)
    world.engine.run()
    assert session.pinged_at is None

    session.ping()
    world.time += 2
    assert not session.suspected()
