"""holdfast.Client against a real cluster."""

import gc
import hashlib
import queue
import socket
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from conftest import PORTS, Cluster, start_cluster, until

import holdfast
from holdfast import Client
from holdfast._connection import Connection
from holdfast._core.discovery import Target
from holdfast._core.scheduler import Task
from holdfast._core.session import Session


def test_threads_exclude_each_other(client: Client, key: str) -> None:
    tokens: list[int] = []

    def work(_: int) -> None:
        with client.lock(key) as lock:
            before = len(tokens)
            time.sleep(0.001)
            assert len(tokens) == before
            tokens.append(lock.token)

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(work, range(100)))
    assert tokens == sorted(set(tokens)) and not client.holders(key)


def test_semaphore_and_read_lock(client: Client, key: str) -> None:
    with client.lock(key, limit=2, value="ä") as a, client.lock(key, limit=2) as b:
        assert [(h.token, h.slot, h.limit, h.value, h.label) for h in client.holders(key)] == [
            (a.token, 0, 2, "ä", "tests"), (b.token, 1, 2, "", "tests")]
        with pytest.raises(holdfast.Timeout):
            client.acquire(key, limit=2, wait=0)
    with client.lock(key, shared=True), client.lock(key, shared=True), pytest.raises(holdfast.Timeout):
        client.acquire(key, wait=0)


def test_holders_of_several_pages(client: Client, key: str) -> None:
    tokens = [client.acquire(key, shared=True, value="v" * 1024).token for _ in range(40)]
    assert [holder.token for holder in client.holders(key)] == tokens


def test_at_least(client: Client, key: str) -> None:
    with client.lock(key, at_least=600):
        pass
    holder, = client.holders(key)
    assert holder.released and 500 < holder.remaining < 601


def test_by_token(client: Client, key: str) -> None:
    token = client.acquire(key, renew=False).token
    client.renew(key, str(token), lease=1000)
    assert client.holders(key)[0].remaining > 900
    client.release(key, token)
    for again in client.release, client.renew:
        with pytest.raises(holdfast.NotHeld):
            again(key, token)


def test_several_keys_fail_and_are_lost_together(client: Client, key: str) -> None:
    a, b = key + "/a", key + "/b"
    with client.lock(b), pytest.raises(holdfast.Timeout):
        client.acquire_all([b, a], wait=0)
    with pytest.raises(holdfast.LockLost), client.lock_all([b, a, b], lease=600) as locks:
        client.release(b, locks.tokens[b])
        assert locks.lost.wait(30) and not locks.held
    until(lambda: not client.holders(a))


def test_leaving_a_broken_lock_raises_but_hides_no_exception(client: Client, key: str) -> None:
    with pytest.raises(holdfast.LockLost), client.lock(key) as lock:
        client.release(key, lock.token)
    with pytest.raises(KeyError) as raised, client.lock(key) as lock:
        client.release(key, lock.token)
        raise KeyError
    assert "lost the lock" in raised.value.__notes__[0]


def test_loss_callbacks_may_block_or_raise(client: Client, key: str, caplog: pytest.LogCaptureFixture) -> None:
    blocked, unblock = threading.Event(), threading.Event()
    client.acquire(key + "/blocks", lease=3, renew=False, on_lost=lambda _: (blocked.set(), unblock.wait()))
    assert blocked.wait(30)
    with client.lock(key, lease=6) as lock:
        client.acquire(key + "/raises", lease=3, renew=False, on_lost=lambda _: 1 / 0)
        until(lambda: "ZeroDivisionError" in caplog.text)
        assert not lock.lost.wait(3.5)  # beyond its first lease
    assert not lock.lost.wait() and not lock.held
    unblock.set()


def test_cancel_and_close_end_waiting_calls(cluster: Cluster, client: Client, key: str) -> None:
    cancel, other = holdfast.CancelToken(), Client(cluster.endpoints)
    with client.lock(key), ThreadPoolExecutor() as pool:
        cancelled, closed = pool.submit(other.acquire, key, cancel=cancel), pool.submit(other.acquire, key)
        until(lambda: client.holders(key).waiters == 2)
        cancel.cancel()
        assert isinstance(cancelled.exception(), holdfast.Cancelled)
        other.close()
        assert isinstance(closed.exception(), holdfast.Closed) and client.holders(key).waiters == 0


@pytest.mark.parametrize("release", [False, True])
def test_close_ends_held_locks(cluster: Cluster, client: Client, key: str, release: bool) -> None:
    other = Client(cluster.endpoints)
    lock = other.acquire(key)
    other.close(release=release)
    assert not lock.held and len(client.holders(key)) == (0 if release else 1)
    with pytest.raises(holdfast.Closed):
        other.ping()


def test_discarded_client_stops_its_thread(cluster: Cluster) -> None:
    before = set(sys._current_frames())
    Client(cluster.endpoints).ping()
    gc.collect()
    until(lambda: set(sys._current_frames()) <= before)


def test_discarded_client_renews_its_lock_until_that_ends(cluster: Cluster, client: Client, key: str) -> None:
    before = set(sys._current_frames())
    token = Client(cluster.endpoints).acquire(key, lease=6).token
    gc.collect()
    until(lambda: client.holders(key)[0].remaining < 5)
    until(lambda: client.holders(key)[0].remaining > 5)
    client.release(key, token)
    until(lambda: set(sys._current_frames()) <= before)


def test_campaign_goes_on_after_a_loss(client: Client, key: str) -> None:
    watch, terms = client.watch(key), []
    assert not next(watch)

    def lead(lock: holdfast.Lock) -> int:
        terms.append(lock.token)
        assert [(h.token, h.value) for h in next(watch)] == [(lock.token, "me")]
        if len(terms) == 1:
            client.release(key, lock.token)
            assert lock.expiring.wait(30)
        return len(terms)

    assert client.campaign(key, lead, value="me") == 2


def test_wrong_cluster_name(cluster: Cluster) -> None:
    with pytest.raises(holdfast.WrongCluster, match="'other'"), Client(cluster.endpoints, cluster_name="other"):
        pass


@pytest.mark.parametrize("port", ["admin", "http"])
def test_wrong_port_is_named_without_waiting(cluster: Cluster, port: str) -> None:
    began = time.monotonic()
    with pytest.raises(holdfast.Unavailable, match=r"speaks HTTP.*use the client port \(7420"):
        Client(f"127.0.0.1:{cluster.base + PORTS.index(port)}").acquire("k", wait=30)
    assert time.monotonic() - began < 30


def test_wrong_port_does_not_hide_a_right_one(cluster: Cluster) -> None:
    with Client([f"127.0.0.1:{cluster.base + PORTS.index('admin')}", *cluster.endpoints]):
        pass


def test_holder_and_waiter_outlast_a_failover(tmp_path: Path) -> None:
    with start_cluster(tmp_path) as cluster, Client(cluster.endpoints) as client, ThreadPoolExecutor() as pool:
        with client.lock("k", lease=200) as first:
            waiter = pool.submit(client.acquire, "k", wait=200)
            until(lambda: client.holders("k").waiters)
            cluster.kill(cluster.leader())
            cluster.leader()  # an election can take longer than a renewal waits
            first.renew()
        assert waiter.result().token > first.token


def test_tls_and_secrets(tmp_path: Path) -> None:
    access, digest = tmp_path / "access.yaml", hashlib.sha256(b"hf_right").hexdigest()
    access.write_text(f'clients:\n  dev: {{admin: true}}\n  jobs: {{secrets: ["sha256:{digest}"], acquire: [jobs/]}}\n')
    with start_cluster(tmp_path, "--access-file", str(access), tls=True) as cluster:
        certs = cluster.data / "certs"
        tls = ssl.create_default_context(cafile=certs / "ca.pem")
        tls.load_cert_chain(certs / "dev.pem", certs / "dev-key.pem")
        with Client(cluster.endpoints, tls=tls, secret="hf_right\r\n") as client, client.lock("jobs/1"):
            with pytest.raises(holdfast.Refused, match="code 9"):
                client.acquire("other")
        with pytest.raises(holdfast.Refused, match="code 10"):
            Client(cluster.endpoints, tls=tls, secret="hf_wrong").ping()
        with pytest.raises(holdfast.Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
            Client(cluster.endpoints, tls=True).ping()
        with pytest.raises(holdfast.Refused, match="TLS"):
            Client(cluster.endpoints).ping()


def test_backpressure_loses_and_reorders_nothing() -> None:
    client, received = Client("unused"), bytearray()
    network = client._network()
    network.engine.task = Task(network.engine.sleep(0))
    session, (ours, theirs) = Session(network.engine, network, Target("peer"), (0, "")), socket.socketpair()
    frames, written = [bytes([n]) * 50_000 for n in range(40)], queue.Queue[list[bool]]()
    theirs.settimeout(30)
    network.post(lambda: network.attach(session, Connection(ours)))
    network.post(lambda: written.put([network.write(session, frame, frame is frames[-2]) for frame in frames]))
    assert written.get() == [True] * 38 + [False, True]
    del frames[-2]
    with ours, theirs:
        while len(received) < 39 * 50_000:
            received += theirs.recv(1 << 16)
        until(lambda: not session.congested)
        client.close()
    assert received == b"".join(frames)


@pytest.mark.parametrize("how", ["token", "close"])
@pytest.mark.parametrize("keys", [1, 2])
def test_a_holder_loses_a_lock_that_its_client_releases(cluster: Cluster, client: Client, key: str, how: str,
                                                        keys: int) -> None:
    losses: queue.Queue[holdfast.LockLost] = queue.Queue()
    with Client(cluster.endpoints) as holder, pytest.raises(holdfast.LockLost):
        with holder.lock_all([key, key + "/2"][:keys], lease=600, on_lost=losses.put) as lock:
            if how == "token":
                holder.release(key, lock.tokens[key])
            else:
                holder.close(release=True)
            client.acquire(key, wait=0).release()
            assert not lock.held and lock.lost.is_set() and lock.expiring.is_set()
            losses.get(timeout=30)


def test_a_release_by_token_keeps_its_delay_and_spares_other_holders(client: Client, key: str) -> None:
    with client.lock(key, limit=2) as other:
        with pytest.raises(holdfast.LockLost), client.lock(key, limit=2) as lock:
            client.release(key, lock.token, delay=600)
        assert other.held
        with pytest.raises(holdfast.Timeout):
            client.acquire(key, limit=2, wait=0)


@pytest.mark.parametrize("flag", ["shared", "renew", "retry"])
def test_a_string_is_refused_as_a_flag(client: Client, key: str, flag: str) -> None:
    with pytest.raises(TypeError, match=f"{flag} must be True or False"):
        client.acquire(key, **{flag: "false"})


def test_an_async_leader_is_refused(client: Client, key: str) -> None:
    async def lead(lock):
        pass

    with pytest.raises(TypeError, match="holdfast.aio"):
        client.campaign(key, lead)


def test_an_event_is_refused_as_a_cancel_token(client: Client, key: str) -> None:
    with pytest.raises(TypeError, match="CancelToken"):
        client.acquire(key, cancel=threading.Event())
