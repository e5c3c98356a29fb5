"""The non-blocking socket, on a socket pair."""

import errno
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest
from conftest import until

from holdfast._connection import Connection
from holdfast._network import Network


def start_tls(connection: Connection, peer: socket.socket, secured: dict[str, str]) -> ssl.SSLSocket:
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain(secured["HOLDFAST_TLS_CERT"], secured["HOLDFAST_TLS_KEY"])
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    connection.start_tls(client, "peer")
    with ThreadPoolExecutor() as pool:
        accepted = pool.submit(server.wrap_socket, peer, server_side=True)
        until(connection.shake_hands)
        return accepted.result()


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("size", [1, 65_535, 65_536, 65_537, 150_000])
def test_one_poll_reads_all_that_arrived_during_a_pause(secured: dict[str, str], tls: bool, size: int) -> None:
    ours, peer = socket.socketpair()
    peer.settimeout(30)
    connection, replies = Connection(ours), bytes(n % 251 for n in range(size))
    with ours, (start_tls(connection, peer, secured) if tls else peer) as sender:
        sender.sendall(replies)
        chunks = list(connection.receive())
        assert all(chunks) and b"".join(chunks) == replies


def test_windows_is_connected_only_once_the_socket_is_writable(monkeypatch: pytest.MonkeyPatch) -> None:
    """A connecting socket on Windows has a peer and is not writable, like one with a full buffer here."""
    monkeypatch.setattr("holdfast._connection.sys", SimpleNamespace(platform="win32"))
    ours, peer = socket.socketpair()
    with ours, peer:
        peer.bind("")  # gives getpeername a name to return
        connection = Connection(ours)
        assert connection.connected()

        with suppress(BlockingIOError):
            while True:
                ours.send(bytes(65_536))
        assert not connection.connected()


def test_windows_names_the_error_of_a_connect(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("holdfast._connection.sys", SimpleNamespace(platform="win32"))
    monkeypatch.setitem(errno.errorcode, 10061, "WSAECONNREFUSED")
    with pytest.raises(OSError, match="WSAECONNREFUSED"):
        Connection(Mock(getsockopt=Mock(return_value=10061))).connected()


def test_keepalive_is_on() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as sock:
        Connection(sock).connect(server.getsockname())
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 5


@pytest.mark.parametrize("own_delay", [0, 0.4, 0.9, 3])
@pytest.mark.parametrize(("round_trip", "in_time"), [(0.2, True), (0.9, True), (60, False)])
def test_only_the_node_is_timed_while_connecting(monkeypatch: pytest.MonkeyPatch, own_delay: float, round_trip: float,
                                                 in_time: bool) -> None:
    """Each attempt reads the socket and then waits for the GIL. The first one sends the request after that."""
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr("holdfast._network.now", lambda: clock.now)
    reply_at = own_delay + round_trip

    def attempt() -> bool:
        answered = clock.now >= reply_at
        clock.now += own_delay
        return answered

    def connect() -> None:
        for deadline in Network._await(MagicMock(), Mock(error=None), attempt, writing=False, timeout=1):
            clock.now = max(clock.now, min(deadline, clock.now + 0.1))  # woken early, as by a part of the reply

    if in_time:
        connect()
        assert clock.now >= reply_at
    else:
        with pytest.raises(TimeoutError, match="the TLS handshake timed out"):
            connect()
        assert own_delay + 1 <= clock.now <= 3 * own_delay + 1.01
