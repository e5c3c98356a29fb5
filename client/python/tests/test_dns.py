"""The rule last-known-addresses, on the fake clock and network."""

import socket
from functools import partial

import pytest
from conftest import Cluster
from test_core import World
from test_env import reconnect

import holdfast
from holdfast._core import wire
from holdfast._core.scheduler import Task
from holdfast._core.session import Lookup, NotFound, Session, Unreachable

SERVFAIL = holdfast.Unavailable("temporary failure")
NXDOMAIN = NotFound("no such host")
SILENCE = None
Answer = str | holdfast.Error | None


class Named(World):
    """The endpoint is a host name, which has led to cluster 1 at the address "old"."""

    def __init__(self) -> None:
        super().__init__()
        self.answer: Answer = "old"
        self.clusters = {"old": 1}  # by address
        self.follower = ""  # the address whose node redirects to "unlisted"
        self.unanswered: list[Lookup] = []
        assert self.reach() == "old"

    def look_up(self, lookup: Lookup) -> None:
        if lookup.name == "unlisted:1":
            lookup.ips = [(0, "unlisted")]
        elif self.answer is SILENCE:
            self.unanswered.append(lookup)
        elif isinstance(self.answer, str):
            lookup.ips = [(0, self.answer)]
        else:
            lookup.error = self.answer
        self.events.append(partial(self.engine.wake, lookup.task))

    def answer_late(self, answer: Answer) -> None:
        self.answer = answer
        self.look_up(self.unanswered.pop())
        self.answer = SILENCE
        self.advance()

    def dial(self, session: Session) -> None:
        if session.ip[1] in self.clusters:
            self.cluster_id = self.clusters[session.ip[1]]
            super().dial(session)
        else:
            session.close(Unreachable("refused"))

    def write(self, session: Session, data: bytes, droppable: bool) -> bool:
        written = super().write(session, data, droppable)
        if session.ip[1] == self.follower:  # replace the pong that ends the handshake
            self.events[-1] = partial(session.received, b"M" + wire.PROBE_OWNER.to_bytes(8) + b"unlisted:1\n")
        return written

    def reach(self, within: float = 5.1) -> str:
        """Reset all connections and ping. Return the address that answers, or the error."""
        self.engine.sessions.close_all(holdfast.Unavailable("reset"))
        ping = self.engine.start(Task(self.engine.ping()))
        self.advance(within)
        if not ping.done:
            return "waiting"
        return str(ping.error or self.engine.sessions.leader().ip[1])


@pytest.mark.parametrize("answer, delay", [(SERVFAIL, 0), (SILENCE, 0.3), (NXDOMAIN, 0.1)])
def test_the_last_known_address_is_dialed(answer: Answer, delay: float) -> None:
    for within, expected in (delay - 0.01, "waiting"), (delay + 0.03, "old"):
        world = Named()
        world.answer = answer
        assert world.reach(within) == expected


@pytest.mark.parametrize("before", [SERVFAIL, NXDOMAIN])
def test_a_fresh_answer_wins(before: Answer) -> None:
    world = Named()
    world.answer = before
    assert world.reach() == "old"
    world.answer = "new"
    world.clusters = {}
    assert "refused" in world.reach()

    world.answer = SERVFAIL
    world.clusters = {"old": 1}
    assert "refused" in world.reach()
    world.clusters["new"] = 2
    assert world.reach() == "new"


def test_one_lookup_goes_on_in_the_background() -> None:
    world = Named()
    world.answer = SILENCE
    assert [world.reach() for _ in range(3)] == ["old"] * 3
    assert len(world.unanswered) == 1
    world.clusters["new"] = 1
    world.answer_late("new")
    assert world.reach() == "new"


@pytest.mark.parametrize("later", [NXDOMAIN, SERVFAIL, SILENCE])
def test_only_the_accepted_cluster_is_trusted_at_a_former_address(later: Answer) -> None:
    world = Named()
    world.answer = SILENCE
    world.reach()
    world.answer_late(NXDOMAIN)
    world.answer = later
    world.clusters["old"] = 2
    world.engine.config.secret = b"withheld"
    assert world.reach().endswith(str(later or "no node has answered"))
    assert not world.requests

    world.engine.config.secret = b""
    world.clusters["old"] = 1
    assert world.reach() == "old"


def test_a_name_that_never_led_to_a_cluster_has_no_former_address() -> None:
    world = Named()
    World.__init__(world)  # another client
    world.clusters = {}
    assert "refused" in world.reach()
    world.answer = NXDOMAIN
    world.clusters = {"old": 1}
    assert "no such host" in world.reach()


@pytest.mark.parametrize("leader, follower", [("old", ""), ("unlisted", "old")])
def test_a_session_through_a_former_address_ends_when_the_name_has_moved(leader: str, follower: str) -> None:
    world = Named()
    world.clusters[leader] = 1
    world.follower = follower
    world.engine.connector.finder.leader_view(0)  # which enables the refills
    world.answer = NXDOMAIN
    assert world.reach() == leader
    former = world.engine.sessions.leader()
    world.answer = "new"
    world.clusters["new"] = 2
    world.advance(3.1)
    assert "the endpoint node:1 belongs to" in str(former.error)
    assert world.reach() == "new"


@pytest.mark.parametrize("code, former", [(socket.EAI_AGAIN, False), (socket.EAI_NONAME, True)])
def test_errors_of_the_system_resolver(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, code: int,
                                       former: bool) -> None:
    def fail(*_: object) -> None:
        raise socket.gaierror(code, "failed")

    with holdfast.Client(f"localhost:{cluster.base}") as client:
        monkeypatch.setattr(socket, "getaddrinfo", fail)
        reconnect(client)
        assert client._network().engine.sessions.latest.target.former == former
