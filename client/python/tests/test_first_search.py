"""A search outlasts its calls, but only briefly, and only until the client has had a leader."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import pytest
from test_core import World

import holdfast
from holdfast._core.engine import Engine
from holdfast._core.options import Config
from holdfast._core.scheduler import Steps, Task
from holdfast._core.session import Lookup, Session, Unreachable

BRIEF_WAIT = 0.15  # ends before the wait for the other endpoints does


@dataclass(frozen=True)
class Node:
    """A leader, unless connecting to it fails with error."""

    cluster_id: int = 1
    lookup_time: float = 0
    connect_time: float = 0
    error: holdfast.Error | None = None


HUNG = Node(connect_time=math.inf)
DOWN = Node(error=Unreachable("refused"))


class Endpoints(World):
    """The given nodes, at the endpoints n0:1, n1:1 and so on."""

    def __init__(self, *nodes: Node) -> None:
        super().__init__()
        self.nodes = {f"n{index}:1": node for index, node in enumerate(nodes)}
        self.engine = Engine(Config(list(self.nodes)), self, lambda: self.time)
        self.last_dial = -math.inf

    def after(self, seconds: float, event: Callable[[], None]) -> None:
        def steps() -> Steps[None]:
            yield from self.engine.sleep(self.time + seconds)
            self.events.append(event)

        self.engine.start(Task(steps(), daemon=True))

    def look_up(self, lookup: Lookup) -> None:
        def answer() -> None:
            World.look_up(self, lookup)
            self.engine.wake(lookup.task)

        self.after(self.nodes[lookup.name].lookup_time, answer)

    def dial(self, session: Session) -> None:
        self.last_dial = self.time
        node = self.nodes[session.address]
        self.after(node.connect_time, partial(session.close, node.error) if node.error else session.opened)

    def write(self, session: Session, data: bytes, droppable: bool) -> bool:
        self.cluster_id = self.nodes[session.address].cluster_id
        return super().write(session, data, droppable)

    def sends_within(self, wait: float) -> bool:
        """Report whether an acquire reaches a leader."""
        self.requests.clear()
        self.acquire(wait=wait)
        self.advance(wait)
        return bool(self.requests)


@pytest.mark.parametrize("nodes", [
    [Node(), HUNG],
    [Node(), HUNG, Node(error=holdfast.WrongCluster("another name"))],
    [Node(connect_time=0.9)],
    [Node(lookup_time=1.3)],
], ids=["hung endpoint", "stale endpoint", "slow handshake", "slow lookup"])
def test_the_first_search_outlasts_its_calls(nodes: list[Node]) -> None:
    world = Endpoints(*nodes)
    assert not world.sends_within(BRIEF_WAIT)
    world.advance(60)
    assert world.sends_within(BRIEF_WAIT)


@pytest.mark.parametrize("other, ends_at", [(DOWN, BRIEF_WAIT), (Node(lookup_time=math.inf), 1.4)])
def test_a_cluster_that_is_down(other: Node, ends_at: float) -> None:
    world = Endpoints(DOWN, other)
    assert not world.sends_within(BRIEF_WAIT)
    world.advance(60)
    assert world.last_dial <= ends_at

    # The next search still looks for the first leader, so it outlasts its call too.
    world.nodes["n0:1"] = Node(connect_time=0.3)
    assert not world.sends_within(BRIEF_WAIT)
    world.advance(60)
    assert world.sends_within(BRIEF_WAIT)


def test_a_leader_that_answers_after_the_limit_is_not_adopted() -> None:
    world = Endpoints(Node(lookup_time=1, connect_time=0.41))
    assert not world.sends_within(BRIEF_WAIT)
    world.advance(60)
    assert world.engine.sessions.latest is None


def test_closing_ends_the_search() -> None:
    world = Endpoints(Node(), DOWN, HUNG)
    assert not world.sends_within(BRIEF_WAIT)
    world.engine.start(Task(world.engine.close(release=False)))
    world.advance(60)
    assert world.last_dial <= BRIEF_WAIT and world.engine.sessions.latest is None


@pytest.mark.parametrize("wait", [BRIEF_WAIT, 30])
def test_wrong_settings_end_the_search(wait: float) -> None:
    refusal = holdfast.Refused("wrong secret", 10)
    # The second dial of the faster node is in progress at the verdict.
    world = Endpoints(Node(connect_time=0.5, error=refusal), Node(connect_time=0.4, error=refusal))
    assert not world.sends_within(wait)
    world.advance(60)
    assert world.last_dial < 0.5


def test_a_refused_identity_ends_the_search() -> None:
    world = Endpoints(Node(), Node(cluster_id=2), HUNG)
    assert not world.sends_within(BRIEF_WAIT)
    world.nodes["n0:1"] = DOWN
    world.advance(60)
    assert world.engine.sessions.latest is None


def test_a_later_search_ends_with_its_calls() -> None:
    world = Endpoints(Node(), DOWN)
    assert world.sends_within(BRIEF_WAIT)
    world.reply("T")

    world.nodes = {"n0:1": Node(cluster_id=2), "n1:1": Node(connect_time=1, error=Unreachable("timed out"))}
    world.hang_up()
    assert not world.sends_within(BRIEF_WAIT)
    world.advance(60)
    assert world.engine.sessions.cluster.id == 1
    assert world.sends_within(2)  # as the manual advises after a recovery


@pytest.mark.parametrize("earlier_wait", [0.052, 0.152, 0.502])  # each ends between two polls of the endpoints
def test_a_failed_call_does_not_delay_the_next_after_a_recovery(earlier_wait: float) -> None:
    world = Endpoints(Node(), Node(lookup_time=math.inf))
    assert world.sends_within(0.3)
    world.reply("T")

    world.nodes["n0:1"] = Node(cluster_id=2)
    world.hang_up()
    assert not world.sends_within(earlier_wait)
    assert world.sends_within(2)
