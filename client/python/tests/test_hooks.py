"""Hooks and log records."""

import asyncio
import logging
import sys
import threading
from contextlib import suppress

import pytest
from conftest import Cluster, until
from test_core import World

import holdfast
from holdfast import Client, Hooks, aio


def recording(events: list[tuple[object, ...]]) -> Hooks:
    return Hooks(done=lambda op, key, seconds, error: events.append((op, key, type(error).__name__)),
                 **{name: lambda subject, *_, name=name: events.append((name, subject))
                    for name in ["jeopardy", "safe", "lost", "connected", "disconnected"]})


def use_threads(cluster: Cluster, key: str, hooks: Hooks) -> holdfast.Lock:
    with Client(cluster.endpoints, hooks=hooks) as client:
        with client.lock(key) as lock, suppress(holdfast.Timeout):
            lock.renew()
            client.holders(key)
            client.acquire(key, wait=0)
        lock.release()
        lock = client.acquire(key)
        client.release(key, lock.token)
    return lock


def use_asyncio(cluster: Cluster, key: str, hooks: Hooks) -> aio.Lock:
    async def main() -> aio.Lock:
        async with aio.Client(cluster.endpoints, hooks=hooks) as client:
            async with client.lock(key) as lock:
                await lock.renew()
                await client.holders(key)
                with suppress(holdfast.Timeout):
                    await client.acquire(key, wait=0)
            await lock.release()
            lock = await client.acquire(key)
            await client.release(key, lock.token)
        return lock

    return asyncio.run(main())


@pytest.mark.parametrize("use", [use_threads, use_asyncio])
def test_calls_sessions_and_losses(cluster: Cluster, key: str, use, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG", "holdfast")
    events: list[tuple[object, ...]] = []
    lock, address = use(cluster, key, recording(events)), cluster.endpoints[0]
    until(lambda: ("disconnected", address) in events)
    assert [e for e in events if len(e) == 3] == [
        ("ping", "", "NoneType"), *((op, key, "NoneType") for op in ["acquire", "keep", "holders"]),
        ("acquire", key, "Timeout"), *((op, key, "NoneType") for op in ["release", "acquire", "release"])]
    assert {e for e in events if len(e) == 2} == {("connected", address), ("lost", lock), ("disconnected", address)}
    for text in f"connected to the leader at {address}", f"acquire {key!r} took", "renewed the lock", "lost the lock":
        assert text in caplog.text


def test_jeopardy_begins_with_an_overdue_renewal_and_ends_with_its_answer() -> None:
    world, changes = World(), []
    call = world.acquire(lease=15)
    world.reply("A", 7, 0)
    renewer, = call.renewers
    renewer.jeopardy.on_change = lambda: changes.append(renewer.jeopardy.cause is not None)
    world.advance(5.9)
    assert not changes
    world.advance(3)
    assert changes == [True]
    world.reply("K")
    world.advance(4)
    assert changes == [True, False]


def test_several_keys_are_in_jeopardy_once(cluster: Cluster, key: str) -> None:
    events: list[tuple[object, ...]] = []
    with Client(cluster.endpoints, hooks=recording(events)) as client, client.lock_all([key, key + "/2"]) as lock:
        for renewer in lock._call.renewers:
            lock._call.network.post(lambda each=renewer: each.jeopardy.enter(holdfast.Unavailable("overdue")))
        lock.renew()
        until(lambda: ("safe", lock) in events)
    assert [e[0] for e in events if e[1] is lock] == ["jeopardy", "safe"]


def test_a_failed_acquire_reports_only_the_key_that_failed(cluster: Cluster, client: Client, key: str) -> None:
    events: list[tuple[object, ...]] = []
    free, taken, untried = (f"{key}/{n}" for n in range(3))
    with Client(cluster.endpoints, hooks=recording(events)) as observed, client.lock(taken):
        with pytest.raises(holdfast.Timeout):
            observed.acquire_all([untried, taken, free], wait=0)
    assert [e[1:] for e in events if e[0] == "acquire"] == [(taken, "Timeout")]


def test_losses_found_at_the_release_are_reported_once(cluster: Cluster, client: Client, key: str) -> None:
    events: list[tuple[object, ...]] = []
    stopped: list[holdfast.LockLost] = []
    with Client(cluster.endpoints, hooks=recording(events)) as observed:
        lock = observed.acquire_all([key, key + "/2"], lease=255, on_lost=stopped.append)
        for name, token in lock.tokens.items():
            client.release(name, token)
        with pytest.raises(holdfast.LockLost):
            lock.release()
    until(lambda: ("disconnected", cluster.endpoints[0]) in events)
    assert events.count(("lost", lock)) == 1
    assert not stopped  # on_lost stops the work, which has ended by then


def test_blocked_and_failing_observers_delay_nothing(cluster: Cluster, key: str,
                                                     caplog: pytest.LogCaptureFixture) -> None:
    def block(record: logging.LogRecord) -> bool:
        return "connected" not in record.msg or unblock.wait()

    caplog.set_level("DEBUG", "holdfast")
    unblock, logger = threading.Event(), logging.getLogger("holdfast")
    logger.addFilter(block)
    with Client(cluster.endpoints, hooks=Hooks(done=lambda *_: 1 / 0, connected=sys.exit)) as client:
        try:
            with client.lock(key) as lock:
                lock.renew()
        finally:
            unblock.set()
            logger.removeFilter(block)
        until(lambda: "ZeroDivisionError" in caplog.text and "SystemExit" in caplog.text)


def test_a_hook_that_would_never_run_is_refused() -> None:
    with pytest.raises(TypeError, match="connected must be a plain function"):
        Hooks(connected=asyncio.sleep)
    with pytest.raises(TypeError, match="holdfast.Hooks"):
        Client("unused", hooks={"done": print})
