"""Grants that no caller uses, on the fake clock and network."""

import json
from collections.abc import Callable

import pytest
from test_core import World

import holdfast
from holdfast._core import wire
from holdfast._core.acquire import Acquire
from holdfast._core.engine import CLOSE_TIMEOUT
from holdfast._core.scheduler import Task
from holdfast._core.session import Session


class Leader(World):
    """Also keeps grants, and answers queries and releases when it is told to."""

    def __init__(self) -> None:
        super().__init__()
        self.grants: dict[int, int] = {}  # the token of each owner
        self.down = False

    def dial(self, session: Session) -> None:
        if self.down:
            self.events.append(lambda: session.close(holdfast.Unavailable("refused")))
        else:
            super().dial(session)

    @property
    def owners(self) -> list[int]:
        return [header[4] for op, header in self.requests if op == "X"]

    def answer(self, owner: int, op: str, *fields: int) -> None:
        self.session.received(op.encode() + wire._REPLIES[ord(op)].header.pack(owner, *fields) + b"\n")

    def grant(self, token: int) -> None:
        self.grants[self.owners[-1]] = token
        self.answer(self.owners[-1], "G", token, 0, 0)

    def list_holders(self, holders: list[dict[str, int]]) -> None:
        """Answer the latest request with a page. Each holder has a token, and any other members that matter."""
        defaults = {"owner": 1, "slot": 0, "limit": 1, "remaining_ms": 1, "released": False, "label": "", "value": ""}
        page = json.dumps([defaults | holder for holder in holders]).encode()
        header = wire._REPLIES[ord("O")].header.pack(list(self.session.pending)[-1], 1, len(holders), 0, 0)
        self.session.received(b"O" + header + page + b"\n")
        self.advance()

    def serve(self, seconds: float) -> None:
        end = self.time + seconds
        while self.time < end:
            self.advance(0.01)
            for op, (owner, subject) in [r for r in self.requests if r[0] in "FR" and r[1][0] in self.session.pending]:
                if op == "F":
                    token = self.grants.get(subject, 0)
                    self.answer(owner, "S", token, subject if token else 0, 0, 0)
                else:
                    self.grants = {holder: token for holder, token in self.grants.items() if token != subject}
                    self.answer(owner, "R")

    def fail(self) -> None:
        self.engine.run()
        self.down = True
        self.hang_up()

    def close_client(self) -> Task[None]:
        task = self.engine.start(Task(self.engine.close(False)))
        self.advance()
        return task


@pytest.fixture
def leader() -> Leader:
    return Leader()


@pytest.mark.parametrize("closed_first", [False, True])
def test_close_releases_an_earlier_attempt_granted_with_the_last(leader: Leader, closed_first: bool) -> None:
    leader.acquire(limit=3)
    leader.hang_up()
    leader.advance(0.2)
    assert leader.ops == "XFX"
    if closed_first:
        closing = leader.close_client()
        leader.serve(0.2)
    leader.grants[leader.owners[0]] = 7
    leader.grant(8)
    if not closed_first:
        closing = leader.close_client()
        leader.answer(leader.requests[1][1][0], "S", 0, 0, 0, 0)  # from before the grant
    leader.serve(0.5)
    assert closing.done and list(leader.grants.values()) == ([] if closed_first else [8])


def cancelled(leader: Leader, call: Acquire) -> None:
    call.abandon()
    leader.advance()
    leader.grant(7)


def arrived_late(leader: Leader, call: Acquire) -> None:
    leader.grant(7)
    leader.time = call.deadline


def delivered_late(leader: Leader, call: Acquire) -> None:
    leader.grant(7)
    leader.advance()
    leader.time = call.deadline
    call.abandon()


@pytest.mark.parametrize("cause", [cancelled, arrived_late, delivered_late])
class TestUnusedGrant:
    @pytest.fixture(autouse=True)
    def outage(self, leader: Leader, cause: Callable[[Leader, Acquire], None]) -> None:
        cause(leader, leader.acquire(limit=3, wait=1, lease=60))
        leader.fail()
        leader.advance(40)

    def test_is_released_after_a_long_outage(self, leader: Leader) -> None:
        leader.down = False
        leader.serve(2)
        assert not leader.grants

    def test_does_not_hold_up_close(self, leader: Leader) -> None:
        closing = leader.close_client()
        leader.advance(CLOSE_TIMEOUT + 0.1)
        assert closing.done


def test_late_grant_counts_as_an_earlier_attempt(leader: Leader) -> None:
    call = leader.acquire(limit=3, wait=4, lease=2)
    leader.advance(2)
    leader.grant(7)
    leader.advance(0.2)
    leader.answer(leader.owners[1], "T")
    leader.advance(8)  # neither the release nor a query is answered
    assert type(call.task.error) is holdfast.Indeterminate
