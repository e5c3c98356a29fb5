"""Connects the core to non-blocking sockets and to the timers of an event loop. Both drivers use it."""

import _socket
import math
import os
import socket
import ssl
import weakref
from collections import deque
from collections.abc import Callable
from functools import partial
from logging import WARNING
from typing import TYPE_CHECKING, Protocol

from ._clock import now
from ._connection import Connection, resolve
from ._core import options
from ._core.engine import Engine
from ._core.link import Link, Lookup, NotFound, Rejected, Unreachable
from ._core.scheduler import Steps, Task
from ._hooks import call_hook
from ._loop import ThreadLoop
from ._runtime import Action, start_thread
from ._settings import Settings
from ._tls import TLS
from .errors import Unavailable

if TYPE_CHECKING:
    import asyncio

MIN_TICK = 0.005  # bounds the cost of scanning the tasks
MAX_TICK = 0.25  # the loop's timers stop during a suspend, so they are never trusted for longer
_NOT_FOUND = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))

_networks: "weakref.WeakSet[Network]" = weakref.WeakSet()


def _disown_after_fork() -> None:
    for network in list(_networks):
        network.disown()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown_after_fork)


def _failure(error: Exception, connection: Connection | None = None) -> Unavailable:
    if isinstance(error, socket.gaierror) and error.errno in _NOT_FOUND:
        return NotFound(str(error))

    message = str(error)
    if isinstance(error, ssl.SSLError) and connection and connection.kept_files:
        message += f" ({connection.kept_files})"
    rejected = isinstance(error, ssl.SSLCertVerificationError) or "CERTIFICATE" in str(getattr(error, "reason", ""))
    return (Rejected if rejected else Unavailable)(message)


class Timer(Protocol):
    def cancel(self) -> None:
        ...


class Network:
    """Only the loop's thread may use it, except for post."""

    def __init__(self, settings: Settings, loop: "asyncio.AbstractEventLoop | ThreadLoop") -> None:
        self.loop = loop
        self.settings = settings
        self.hooks = hooks = settings.hooks
        self.warned_of_deferred_work = False
        self.steps = 0  # shows other threads that the core is running
        self.engine = engine = Engine(settings.config(), self, now)
        pid = os.getpid()
        engine.inherited = lambda: os.getpid() != pid  # a fork in C, as in uWSGI, runs no handler
        engine.defer = self.defer
        engine.sessions.on_connected = partial(self.notify, hooks.connected)
        engine.sessions.on_disconnected = partial(self.notify, hooks.disconnected)
        self._posted: deque[Action] = deque()
        self._connections: dict[Link, Connection] = {}
        self._backlog: dict[Link, bytes] = {}
        self._watched: dict[tuple[int, bool], Action] = {}  # by descriptor, and whether it waits to write
        self._timer: Timer | None = None
        self._timer_at = math.inf
        _networks.add(self)

    def defer(self, event: Action, droppable: bool = True) -> None:
        """Run event outside the core, after all earlier ones."""
        raise NotImplementedError

    def notify(self, hook: Callable[..., object] | None, *args: object) -> None:
        if hook:
            self.defer(partial(call_hook, hook, *args))

    def post(self, action: Action) -> None:
        """Run action in the core soon. Safe in any thread, in signal handlers and in finalizers."""
        if not self.engine.closed and not self.engine.forked:
            self._posted.append(action)
            try:
                self.loop.call_soon_threadsafe(self.step, self._run_posted)
            except RuntimeError:  # the loop is closed, and the action is left for its successor
                pass

    def _run_posted(self) -> None:
        for _ in range(len(self._posted)):
            self._posted.popleft()()
            self.engine.run()

    def step(self, action: Action) -> None:
        """Run action in the core now."""
        engine = self.engine
        if engine.forked:
            return
        self.steps += 1
        action()
        engine.run()
        if engine.due < self._timer_at or self._timer is None and engine.tasks:
            start = now()
            delay = min(max(engine.due - start, MIN_TICK), MAX_TICK)
            if start + delay < self._timer_at:
                if self._timer:
                    self._timer.cancel()
                self._timer, self._timer_at = self._tick_after(delay), start + delay

    def _tick_after(self, delay: float) -> Timer:
        return self.loop.call_later(delay, self.step, self._tick)

    def _tick(self) -> None:
        self._timer, self._timer_at = None, math.inf
        self.engine.tick(self._read_all)

    def _read_all(self) -> None:
        for link in list(self._connections):
            self._read(link)

    def move_to(self, loop: "asyncio.AbstractEventLoop") -> None:
        """Continue on another loop, after the previous one was closed."""
        self.loop = loop
        for (fd, writing), action in list(self._watched.items()):
            self._watch(fd, writing, action)
        self.step(self._tick)
        self.step(self._run_posted)

    def disown(self) -> None:
        """In a child process, close the inherited descriptors without affecting the parent's sessions."""
        self.engine.inherited = lambda: True
        while self._connections:
            self._connections.popitem()[1].close()

    def _watch(self, fd: int, writing: bool, action: Action) -> None:
        self._watched[fd, writing] = action
        (self.loop.add_writer if writing else self.loop.add_reader)(fd, self.step, action)

    def _unwatch(self, fd: int) -> None:
        for writing in False, True:
            if self._watched.pop((fd, writing), None):
                (self.loop.remove_writer if writing else self.loop.remove_reader)(fd)

    def _run_aside(self, action: Action, may_block: bool) -> None:
        """Only lookups and file reads prefer a thread, so that a failover works without one."""
        if not may_block:
            action()
            return
        try:
            start_thread("holdfast-dial", action)
        except RuntimeError:
            self.defer(action, droppable=False)

    def look_up(self, lookup: Lookup) -> None:
        host, port = options.split_address(lookup.name)

        def run() -> None:
            try:
                lookup.ips = resolve(host, port)
            except Exception as error:
                lookup.error = _failure(error)
            self.post(partial(self.engine.wake, lookup.task))

        self._run_aside(run, may_block=not options.is_ip(host))

    def dial(self, link: Link) -> None:
        def warn(message: str) -> None:
            self.post(partial(self.engine.log, WARNING, "%s", message))

        def prepare() -> None:
            try:
                self.engine.config.secret, tls = self.settings.credentials(warn)
                self.post(partial(self.engine.start, Task(self._connect(link, tls), daemon=True)))
            except Exception as error:
                self.post(partial(link.close, _failure(error)))

        self._run_aside(prepare, may_block=bool(self.settings.files))

    def _connect(self, link: Link, tls: TLS | None) -> Steps[None]:
        if link.error:
            return
        family, address = link.ip
        timeout, reached = self.engine.config.connect_timeout, False
        try:
            connection = self._connections[link] = Connection(_socket.socket(family, _socket.SOCK_STREAM))
            connection.connect(address)
            yield from self._await(link, connection.connected, True, now() + timeout)
            reached = True
            if tls:
                connection.kept_files = tls.kept_files
                connection.start_tls(tls.context, options.split_address(link.address)[0])
                yield from self._await(link, connection.shake_hands, False, now() + timeout)
        except (OSError, ValueError) as error:
            link.close(_failure(error, connection) if reached else Unreachable(str(error)))
        else:
            self.attach(link, connection)

    def _await(self, link: Link, done: Callable[[], bool], writing: bool, until: float) -> Steps[None]:
        """Wait for a step of connecting, and raise OSError if it fails or the link is closed."""
        fd = self._connections[link].fd
        self._watch(fd, writing, partial(self.engine.wake, self.engine.task))
        while not done():
            if now() >= until:
                raise TimeoutError("timed out" if writing else "the TLS handshake timed out")
            yield until
            if link.error:
                raise ConnectionAbortedError
        self._unwatch(fd)

    def attach(self, link: Link, connection: Connection) -> None:
        self._connections[link] = connection
        self._watch(connection.fd, False, partial(self._read, link))
        link.opened()

    def _read(self, link: Link) -> None:
        if link.connected and (connection := self._connections.get(link)):
            try:
                for data in connection.receive():
                    if data:
                        link.received(data)
                    else:
                        link.close(Unavailable("the node closed the connection"))
                    if link.error:
                        return
            except OSError as error:
                link.close(_failure(error, connection))

    def write(self, link: Link, data: bytes, droppable: bool) -> bool:
        connection = self._connections.get(link)
        if connection is None or link.congested and droppable:
            return False
        try:
            data = connection.seal(data)
        except OSError as error:
            link.close(_failure(error, connection))
            return False
        if link.congested:
            self._backlog[link] += data
            return True
        return self._send(link, connection, data, droppable)

    def _send(self, link: Link, connection: Connection, data: bytes, droppable: bool) -> bool:
        accepted = connection.tls is not None  # bytes passed to TLS count as sent
        try:
            data, accepted = data[connection.sock.send(data):], True
        except BlockingIOError:
            accepted = accepted or not droppable
        except OSError as error:
            self._read(link)  # the replies, or the TLS alert, that came before the failure
            link.close(_failure(error, connection))
            return accepted
        if data:
            link.congested, self._backlog[link] = True, data if accepted else b""
            self._watch(connection.fd, True, partial(self._flush, link))
        return accepted

    def _flush(self, link: Link) -> None:
        if link in self._backlog:
            connection = self._connections[link]
            del self._watched[connection.fd, True]
            self.loop.remove_writer(connection.fd)
            link.drained()
            self._send(link, connection, self._backlog.pop(link), False)

    def close(self, link: Link, reset: bool) -> None:
        if connection := self._connections.pop(link, None):
            self._backlog.pop(link, None)
            self._unwatch(connection.fd)
            connection.close(reset)
