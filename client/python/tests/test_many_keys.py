"""A lock with many keys, on the fake clock and network. The tests count function calls, which no load can change."""

import sys
from collections.abc import Callable
from types import SimpleNamespace

import pytest
from test_core import World

from holdfast import Hooks, _common
from holdfast._core import wire
from holdfast._core.lease import release_all
from holdfast._core.scheduler import Task


class ManyKeys:
    """A call with all hooks, whose leader answers one request at a time."""

    def __init__(self, size: int) -> None:
        self.world = World()
        self.events: list[str] = []
        hooks = Hooks(**{name: lambda *_, name=name: self.events.append(name) for name in ["jeopardy", "safe", "lost"]})
        network = SimpleNamespace(engine=self.world.engine, hooks=hooks, post=lambda action: action(),
                                  notify=lambda hook, *args: hook(*args))
        keys = [b"%04d" % i for i in range(size)]
        self.call = _common.Call(network, keys, {"lease": 15, "at_least": 1, "wait": 5}, job=self)
        self.lock = _common.BaseLock(None, self.call)

    def answer(self, op: bytes, reply: str, *fields: int) -> None:
        """Answer the requests of one kind, oldest first."""
        session = self.world.session
        while owner := next((owner for owner, request in session.pending.items() if request.op == op), None):
            session.received(reply.encode() + wire._REPLIES[ord(reply)].header.pack(owner, *fields) + b"\n")
            self.world.advance()

    def acquire(self) -> None:
        self.world.engine.start(self.call.task)
        self.world.advance()
        self.answer(wire.OP_ACQUIRE, "A", 7, 0)
        self.answer(wire.OP_KEEP, "K")
        assert self.call.task.done and not self.call.task.error
        self.call.attach_hooks(self.lock)

    def release(self) -> None:
        self.world.advance(1.1)  # past the minimum hold
        task = self.world.engine.start(Task(release_all(self.world.engine, self.call.leases)))
        self.world.advance()
        self.answer(wire.OP_RELEASE, "R")
        assert task.done and not task.error and not self.events

    def renew_late(self) -> None:
        self.world.advance(8)
        self.answer(wire.OP_KEEP, "K")
        assert self.events == ["jeopardy", "safe"]

    def lose_by_break(self) -> None:
        self.world.advance(5.1)
        self.answer(wire.OP_KEEP, "N")
        assert self.events == ["lost"] and not self.world.engine.leases

    def lose_by_expiry(self) -> None:
        self.world.advance(15)
        assert self.events == ["jeopardy", "lost"] and all(lease.lost_reason for lease in self.call.leases)


def calls_of(step: Callable[[ManyKeys], None], size: int) -> int:
    """Count the calls of the client's functions, and the steps of its generators."""
    keys = ManyKeys(size)
    if step is not ManyKeys.acquire:
        keys.acquire()
    calls = 0

    def count(frame, event: str, _: object) -> None:
        nonlocal calls
        calls += event == "call" and frame.f_globals["__name__"].startswith("holdfast.")

    sys.setprofile(count)
    try:
        step(keys)
    finally:
        sys.setprofile(None)
    return calls


@pytest.mark.parametrize("step", [ManyKeys.acquire, ManyKeys.release, ManyKeys.renew_late, ManyKeys.lose_by_break,
                                  ManyKeys.lose_by_expiry])
def test_work_grows_no_faster_than_the_keys(step: Callable[[ManyKeys], None]) -> None:
    assert calls_of(step, 200) < 11 * calls_of(step, 20)
