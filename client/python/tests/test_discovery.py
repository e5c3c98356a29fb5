"""The rules of discovery, by name. Each random pause is the middle of its range."""

import math
from collections.abc import Iterable

import pytest
from pytest import approx

from holdfast._core.discovery import Finder, Plan, Session, Status, Target

NODES = {"a": 1, "b": 2, "c": 3, "x": 0}


def standby(name: str, **state) -> Session:
    return Session(Target(name), NODES[name], standby=True, **state)


def plan(finder: Finder, now: float, sessions: Iterable[Session] = ()) -> Plan:
    return finder.plan(Status(list(sessions), urgent=True), now)


def dials(finder: Finder, now: float, sessions: Iterable[Session] = ()) -> str:
    return "".join(target.name for target in plan(finder, now, sessions).dial)


def searching(endpoints: str = "abc", spread: float = 0) -> Finder:
    """Return a Finder that has met a node at each endpoint, and has begun a search at time 0."""
    finder = Finder(endpoints, lambda: 0.5)
    for name in endpoints:
        finder.dial_ended(Target(name), NODES[name])
    finder.leader_view(spread)
    finder.begin_search(0)
    return finder


@pytest.mark.parametrize("spread", [0, 2])
def test_search_dials_every_address_once(spread: float) -> None:
    finder = searching(spread=spread)
    assert dials(finder, 0) == "abc"
    finder.resolved("a", [(0, "1"), (0, "2")], 0)
    finder.leader_named("x", 0)
    assert plan(finder, 0).dial == [Target("a", 1), Target("x")]


def test_search_probes_standby_sessions() -> None:
    finder, sessions = searching(spread=2), [standby("a"), standby("b", pinged=True), standby("c", silent_since=0)]
    assert plan(finder, 0, sessions).probe == [0]
    finder.follower_view(1, False, 0)
    assert [plan(finder, now, sessions).probe for now in (0.39, 0.4)] == [[], [0]]
    finder.end_search(1)
    assert not plan(finder, 1, sessions).probe


def test_search_keeps_few_hints() -> None:
    finder = searching("a")
    for name in "123456789":
        finder.leader_named(name, 0)
        finder.failed(Target("3"), 0)
    finder.forget("1")
    assert dials(finder, 0.5) == "a2456789"


def test_backoff_grows_until_a_call_is_served() -> None:
    def pause(now: float) -> float:
        finder.failed(Target("a"), now)
        return plan(finder, now).wake_at - now

    finder = searching("a", spread=2)
    assert [pause(now) for now in (0, 0, 0, 0, 1.9, 2)] == approx([0.015, 0.03, 0.06, 0.075, 0.075, 0.3])
    finder.leader_named("a", 2)
    assert plan(finder, 2).wake_at == approx(2.02) and pause(2) == approx(0.075)
    finder.leader_named("a", 2)  # no news
    assert plan(finder, 2, [standby("a")]) == Plan(wake_at=approx(2.075))
    finder.served()
    assert pause(2) == approx(0.015)


def test_spare_leaves_a_silent_node_alone_for_a_moment() -> None:
    finder, sessions = searching(spread=2), [standby("a"), standby("b", silent_since=0)]
    assert [dials(finder, now, sessions) for now in (0, 0.39, 0.4)] == ["c", "", "b"]


def test_spare_lasts_longer_on_a_slow_session() -> None:
    finder, sessions = searching(), [standby("a"), standby("b", silent_since=0, round_trip=0.1)]
    assert [dials(finder, now, sessions) for now in (0, 0.79, 0.8)] == ["c", "", "b"]


def test_spare_follows_a_node_to_another_position() -> None:
    finder = searching("a")
    finder.resolved("a", [(0, "2")], 0)
    finder.dial_ended(Target("a"), 1)
    finder.resolved("a", [(0, "1"), (0, "2")], 0)
    assert plan(finder, 0, [standby("a")]).dial == [Target("a", 0)]


def test_balancer_may_be_the_only_endpoint() -> None:
    assert dials(searching("a"), 0, [standby("a")]) == "a"


@pytest.mark.parametrize("leader, expected", [("x", "ab"), ("a", "ab"), ("c", "")])
def test_balancer_may_hide_the_named_leader(leader: str, expected: str) -> None:
    finder, sessions = searching(), [standby("a"), standby("b")]
    finder.leader_named(leader, 0)
    assert "a" not in dials(finder, 0.4, sessions)
    finder.leader_named(leader, 0.4)
    assert dials(finder, 0.4, sessions) == expected


@pytest.mark.parametrize("endpoints, expected", [("ab", "ax"), ("abx", "x")])
def test_balancer_is_dialed_again_once_the_named_leader_has_failed(endpoints: str, expected: str) -> None:
    finder, sessions = searching(endpoints), [standby("a"), standby("b")]
    finder.leader_named("x", 0)
    finder.failed(Target("a"), 0)
    assert dials(finder, 0.1, sessions) == "x"
    finder.dial_ended(Target("x"), 0)
    finder.failed(Target("x"), 0.1)
    assert dials(finder, 0.2, sessions) == expected


def test_balancer_may_show_no_sign() -> None:
    finder, sessions = searching("ab"), [standby("a"), standby("b")]
    assert [dials(finder, now, sessions) for now in (1.9, 2)] == ["", "ab"]
    assert plan(finder, 2, sessions).wake_at == 4


@pytest.mark.parametrize("spread", [0, 1])
def test_members_are_dialed_after_an_ordinary_leader_change_would_have_ended(spread: float) -> None:
    finder = searching("a", spread)
    finder.members(["a", "b", "c"])
    due = 1 + 2 * spread
    assert plan(finder, 0) == Plan(dial=[Target("a")], wake_at=due)
    assert [dials(finder, now) for now in (due - 0.01, due)] == ["", "bc"]


def test_members_of_the_latest_list_count() -> None:
    finder = searching("a")
    finder.members(["a", "b", "c"])
    finder.members(["c", "d"])
    assert [dials(finder, now) for now in (0, 1)] == ["a", "cd"]


def test_members_named_as_the_leader_are_dialed_at_once_and_stay() -> None:
    finder = searching("a")
    finder.members(["b", "c"])
    finder.resolved("b", [(0, "1"), (0, "2")], 0)
    finder.leader_named("b", 0)
    finder.members([])
    assert [dials(finder, now) for now in (0, 1)] == ["abb", ""]


def test_members_get_no_refill_and_no_lookup() -> None:
    finder = searching("a")
    finder.members(["b"])
    finder.resolved("b", [(0, "1"), (0, "2")], 0)
    finder.end_search(0)
    plans = [plan(finder, now, [standby("a")]) for now in range(60, 420, 60)]
    assert not any(each.dial for each in plans)
    assert plans[-1].resolve == ["a"]


@pytest.mark.parametrize("spread, deadline, until", [(1, math.inf, 2.5), (60, math.inf, 5), (1, 3, 1)])
def test_listen_until_an_announcement(spread: float, deadline: float, until: float) -> None:
    finder, status = searching(spread=spread), Status([standby("a")], False, deadline)
    assert finder.plan(status, 0) == Plan(wake_at=until)
    finder.follower_view(1, True, 0.1)
    assert finder.plan(status, 0.1).dial


def test_listen_needs_a_standby_session() -> None:
    assert searching(spread=1).plan(Status([standby("a", silent_since=0)], False), 0).dial


@pytest.mark.parametrize("spread", [0, 1])
def test_refill_slows_down_until_a_session_ends(spread: float) -> None:
    finder, sessions, now = searching(spread=spread), [standby("a"), standby("b")], 0.0
    finder.leader_named("x", 0)
    finder.end_search(0)
    for pause in 2, 4, 8, 16, 32, 60, 60:
        now += pause + 10 * spread
        assert plan(finder, now - 0.1, sessions) == Plan(wake_at=now)
        due = plan(finder, now, sessions)
        assert due.dial == [Target("c")] and bool(due.resolve) == (pause == 60)
        finder.dial_ended(Target("c"), 0)
    finder.session_ended(now)
    assert plan(finder, now).wake_at == now + 2 + 10 * spread


def test_refill_resolves_a_name_that_has_shrunk_and_dials_only_for_subscriptions() -> None:
    finder = Finder("ab", lambda: 0.5)
    finder.resolved("a", [(0, "1"), (0, "2")], 0)
    finder.resolved("a", [(0, "1")], 0)
    assert plan(finder, 2) == Plan(resolve=["a"], wake_at=6)


def test_former_addresses_are_members_for_as_long_as_their_name_is_missing() -> None:
    finder = searching("a")
    finder.members(["b"])
    for name in "ab":
        finder.resolved(name, [(0, name)], 0)
        finder.not_found(name, keep_former=True)
    finder.members([])
    finder.leader_named("a", 0)
    former = Target("a", former=True)
    assert [plan(finder, now).dial for now in (0, 0.1)] == [[Target("a")], [former]]
    finder.resolved("a", [(0, "a")], 1)
    assert not finder.addresses.find(former) and finder.is_member(former)


def test_former_addresses_are_spared_only_by_a_silent_session() -> None:
    finder = searching("a")
    finder.resolved("a", [(0, "1")], 0)
    finder.dial_ended(Target("a"), 1)
    finder.not_found("a", keep_former=True)
    assert plan(finder, 0.9, [standby("a")]).dial == [Target("a")]
    assert plan(finder, 1, [standby("a", silent_since=1)]).dial == []
    assert plan(finder, 1, [standby("a")]).dial == [Target("a", former=True)]
