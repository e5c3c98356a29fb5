"""A renewal by token that names no lease renews for the grant's own."""

import asyncio

import pytest
from conftest import Cluster
from test_orphans import Leader

import holdfast
from holdfast import _common, aio
from holdfast._core.scheduler import Task


def start_renewal(lease: float | None = None) -> tuple[Leader, Task[None]]:
    """Renew token 7 on the fake clock and network."""
    leader = Leader()
    task = leader.engine.start(Task(_common.renew_token(leader.engine, "k", 7, lease)))
    leader.advance()
    return leader, task


@pytest.mark.parametrize(("holders", "seconds"), [
    ([{"token": 7, "lease_ms": 30000}, {"token": 8, "lease_ms": 60000}], 30),
    ([{"token": 7, "lease_ms": 1500}], 2),
    ([{"token": 8, "lease_ms": 60000}], 15),
    ([], 15),
])
@pytest.mark.parametrize(("reply", "error"), [("K", type(None)), ("N", holdfast.NotHeld)])
def test_the_page_gives_the_lease_and_the_keep_gives_the_outcome(holders: list[dict[str, int]], seconds: int,
                                                                 reply: str, error: type) -> None:
    leader, task = start_renewal()
    leader.list_holders(holders)
    leader.reply(reply)
    (_, query), (_, keep) = leader.requests
    assert leader.ops == "WK" and query[-1] == 6 and keep[0] == seconds
    assert task.done and type(task.error) is error


def test_a_named_lease_needs_no_page() -> None:
    leader, _ = start_renewal(lease=5)
    assert leader.ops == "K" and leader.requests[0][1][0] == 5


@pytest.mark.parametrize(("page_arrives", "error"), [(False, holdfast.Unavailable), (True, holdfast.Indeterminate)])
def test_both_requests_share_the_time_of_the_call(page_arrives: bool, error: type) -> None:
    leader, task = start_renewal()
    leader.advance(1.5)
    if page_arrives:
        leader.list_holders([])
    leader.advance(3.6)
    assert type(task.error) is error and ("K" in leader.ops) == page_arrives


def test_both_clients_ask_a_real_leader(cluster: Cluster, client: holdfast.Client, key: str,
                                        monkeypatch: pytest.MonkeyPatch) -> None:
    leases: list[int] = []
    keep = _common.Grant.keep

    def recorded_keep(grant: _common.Grant, lease: int, *args: float) -> object:
        leases.append(lease)
        return keep(grant, lease, *args)

    async def renew() -> None:
        async with aio.Client(cluster.endpoints) as other:
            await other.renew(key, token)

    monkeypatch.setattr(_common.Grant, "keep", recorded_keep)
    token = client.acquire(key, lease=3600, renew=False).token
    client.renew(key, token)
    asyncio.run(renew())
    assert leases == [3600, 3600]
