"""A non-blocking socket with optional TLS.

It uses the C socket type, and TLS over memory buffers, because gevent and eventlet replace socket.socket and
SSLContext.wrap_socket with versions that need their hub.
"""

import _socket
import encodings.idna  # noqa: F401 (or the core's thread would import it for the first host name)
import errno
import os
import socket
import ssl
import struct
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from ._core.discovery import IP
from ._core.options import is_ip
from ._runtime import original, patched_by

# Keepalive holds an idle session open through a NAT, and finds a dead one. TCP_KEEPALIVE is TCP_KEEPIDLE on macOS.
_KEEPALIVE = {"TCP_KEEPIDLE": 5, "TCP_KEEPALIVE": 5, "TCP_KEEPINTVL": 2, "TCP_KEEPCNT": 3}
_CHUNK = 65536
_LINGER_0 = struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0)  # makes close send a reset
_select = original("select", "select")


def resolve(host: str, port: int) -> list[IP]:
    """Look up a host, which blocks unless it is an IP address."""
    if is_ip(host) and "%" not in host:  # only getaddrinfo converts an IPv6 zone
        return [(socket.AF_INET6 if ":" in host else socket.AF_INET, (host, port))]

    module: Any = _socket if patched_by() else socket  # a patched lookup needs a hub
    found = module.getaddrinfo(host, port, 0, socket.SOCK_STREAM)
    return [(family, address) for family, _, _, _, address in found]


class Connection:
    def __init__(self, sock: _socket.socket) -> None:
        sock.setblocking(False)
        self.sock = sock
        self.fd = sock.fileno()
        self.tls: ssl.SSLObject | None = None
        self.kept_files = ""  # as in TLS
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()

    def connect(self, address: Any) -> None:
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in _KEEPALIVE.items():
            with suppress(AttributeError, OSError):  # the system lacks the option
                self.sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
        with suppress(BlockingIOError):
            self.sock.connect(address)

    def connected(self) -> bool:
        code = self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code and sys.platform == "win32":  # where strerror has no text for the errors of sockets
            raise OSError(code, errno.errorcode.get(code, "unknown error"))
        if code:
            raise OSError(code, os.strerror(code))

        if sys.platform == "win32":  # where getpeername succeeds while the connect is still in progress
            _, writable, _ = _select([], [self.fd], [], 0)
            return bool(writable)
        with suppress(OSError):  # there is no peer until the connection is established
            return bool(self.sock.getpeername())
        return False

    def start_tls(self, context: ssl.SSLContext, host: str) -> None:
        name = host.removesuffix(".")  # neither SNI nor a certificate has the final dot of an absolute name
        self.tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=name)

    def shake_hands(self) -> bool:
        """Advance the TLS handshake, and report whether it is complete."""
        assert self.tls
        with suppress(BlockingIOError):
            self._fill()

        try:
            self.tls.do_handshake()
            return True
        except ssl.SSLWantReadError:
            return False
        finally:
            with suppress(OSError):  # the next read tells more, such as the node's alert
                self.sock.sendall(self._outgoing.read())  # fits in the empty buffer of a new socket

    def _recv(self) -> bytes:
        """Read all that has arrived, so that no timeout overtakes a reply, but no more than the socket holds."""
        data = self.sock.recv(_CHUNK)
        if len(data) == _CHUNK:
            with suppress(OSError):  # after an error, the next read finds the end of the stream
                data += self.sock.recv(self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF))
        return data

    def _fill(self) -> None:
        data = self._recv()
        if data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    def receive(self) -> Iterator[bytes]:
        """Yield what has arrived, and b"" at the end of the stream."""
        try:
            if not self.tls:
                yield self._recv()
                return
            with suppress(BlockingIOError):
                self._fill()
            # A read takes one whole record. One that finds none would release the GIL for nothing.
            while self._incoming.pending or self._incoming.eof:
                data = self.tls.read(_CHUNK)
                yield data
                if not data:
                    return
        except (BlockingIOError, ssl.SSLWantReadError):
            pass
        except (ssl.SSLEOFError, ssl.SSLZeroReturnError):
            yield b""

    def seal(self, data: bytes) -> bytes:
        """Return the bytes to send for data. With TLS, none of them may be left out."""
        if not self.tls:
            return data
        self.tls.write(data)
        return self._outgoing.read()

    def close(self, reset: bool = False) -> None:
        if reset:
            with suppress(OSError):
                self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER_0)
        self.sock.close()
