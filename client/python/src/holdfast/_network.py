"""Connects the core to non-blocking sockets and to the timers of an event loop. Both drivers use it."""

import _socket
lazy import asyncio
import math
import os
import socket
import ssl
import weakref
from collections import deque
from collections.abc import Callable
from functools import partial
from logging import WARNING
from typing import Protocol

lazy from ._aio_select import SelectThread
from ._clock import now
from ._connection import Connection, resolve
from ._core import options
from ._core.engine import Engine
from ._core.scheduler import Steps, Task
from ._core.session import Lookup, NotFound, Rejected, Session, Unreachable
from ._hooks import call_hook
from ._loop import ThreadLoop
from ._runtime import Action, start_thread
from ._settings import Settings
from ._tls import TLS
from .errors import Unavailable

MIN_TICK = 0.005  # bounds the cost of scanning the tasks
MAX_TICK = 0.25  # the loop's timers stop during a suspend, so they are never trusted for longer
_NOT_FOUND = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))

_networks: weakref.WeakSet[Network] = weakref.WeakSet()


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
    return Rejected(message) if rejected else Unavailable(message)


class Timer(Protocol):
    def cancel(self) -> None:
        ...


class Network:
    """Only the loop's thread may use it, except for post."""

    def __init__(self, settings: Settings, loop: asyncio.AbstractEventLoop | ThreadLoop) -> None:
        self.loop = loop
        self.settings = settings
        self.hooks = settings.hooks
        self.steps = 0  # shows other threads that the core is running

        engine = Engine(settings.config(), self, now)
        self.engine = engine
        pid = os.getpid()
        engine.inherited = lambda: os.getpid() != pid  # a fork in C, as in uWSGI, runs no handler
        engine.defer = self.defer
        engine.sessions.on_connected = partial(self.notify, self.hooks.connected)
        engine.sessions.on_disconnected = partial(self.notify, self.hooks.disconnected)

        self._posted: deque[Action] = deque()
        self._connections: dict[Session, Connection] = {}
        self._unsent: dict[Session, bytes] = {}  # of congested sessions
        self._watched: dict[tuple[int, bool], Action] = {}  # by descriptor, and whether it waits to write
        self._selector: asyncio.AbstractEventLoop | ThreadLoop | SelectThread = loop  # reports ready sockets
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
        for _ in range(len(self._posted)):  # later posts get a turn of their own
            action = self._posted.popleft()
            action()
            self.engine.run()

    def step(self, action: Action) -> None:
        """Run action in the core now."""
        engine = self.engine
        if engine.forked:
            return

        self.steps += 1
        action()
        engine.run()

        lacks_timer = self._timer is None and engine.tasks
        if lacks_timer or engine.due < self._timer_at:
            self._advance_timer()

    def _advance_timer(self) -> None:
        """Set the timer for the next task that is due, unless it fires by then anyway."""
        start = now()
        delay = min(max(self.engine.due - start, MIN_TICK), MAX_TICK)
        if start + delay >= self._timer_at:
            return

        if self._timer:
            self._timer.cancel()
        self._timer = self._tick_after(delay)
        self._timer_at = start + delay

    def _tick_after(self, delay: float) -> Timer:
        return self.loop.call_later(delay, self.step, self._tick)

    def _tick(self) -> None:
        self._timer = None
        self._timer_at = math.inf
        self.engine.tick(self._read_replies)

    def _read_replies(self) -> None:
        """Read the replies that could otherwise time out. The loop reports any other input.

        Each read releases the GIL, and beside CPU-bound threads it can take a second to get it back.
        """
        for session in list(self._connections):
            if session.pending:
                self._read(session)

    def move_to(self, loop: asyncio.AbstractEventLoop) -> None:
        """Continue on another loop, after the previous one was closed."""
        self.loop = loop
        self._selector = loop
        for (fd, writing), action in list(self._watched.items()):
            self._watch(fd, writing, action)
        for session in list(self._connections):  # no loop has reported what arrived meanwhile, such as a close
            self._read(session)
        self.step(self._tick)
        self.step(self._run_posted)

    def disown(self) -> None:
        """In a child process, close the inherited descriptors without affecting the parent's sessions."""
        self.engine.inherited = lambda: True
        while self._connections:
            _, connection = self._connections.popitem()
            connection.close()

    def _watch(self, fd: int, writing: bool, action: Action) -> None:
        self._watched[fd, writing] = action
        if writing:
            self._selector.add_writer(fd, self.step, action)
        else:
            self._selector.add_reader(fd, self.step, action)

    def _unwatch(self, fd: int) -> None:
        reader = self._watched.pop((fd, False), None)
        if reader:
            self._selector.remove_reader(fd)

        writer = self._watched.pop((fd, True), None)
        if writer:
            self._selector.remove_writer(fd)

    def _run_outside_core(self, action: Action, may_block: bool) -> None:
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

        self._run_outside_core(run, may_block=not options.is_ip(host))

    def dial(self, session: Session) -> None:
        def warn(message: str) -> None:
            self.post(partial(self.engine.log, WARNING, "%s", message))

        def prepare() -> None:
            try:
                self.engine.config.secret, tls = self.settings.credentials(warn)
                self.engine.config.encrypted = tls is not None
                task = Task(self._connect(session, tls), daemon=True)
                self.post(partial(self.engine.start, task))
            except Exception as error:
                self.post(partial(session.close, _failure(error)))

        self._run_outside_core(prepare, may_block=self.settings.reads_files)

    def _connect(self, session: Session, tls: TLS | None) -> Steps[None]:
        if session.error:
            return

        family, address = session.ip
        timeout = self.engine.config.connect_timeout
        reached = False

        try:
            connection = Connection(_socket.socket(family, _socket.SOCK_STREAM))
            self._connections[session] = connection
            connection.connect(address)
            yield from self._await(session, connection.connected, writing=True, timeout=timeout)
            reached = True
            if tls:
                connection.kept_files = tls.kept_files
                host, _ = options.split_address(session.address)
                connection.start_tls(tls.context, host)
                yield from self._await(session, connection.shake_hands, writing=False, timeout=timeout)
        except (OSError, ValueError) as error:
            session.close(_failure(error, connection) if reached else Unreachable(str(error)))
        else:
            self.attach(session, connection)

    def _await(self, session: Session, done: Callable[[], bool], writing: bool, timeout: float) -> Steps[None]:
        """Wait for a step of connecting, and raise OSError if it fails or the session is closed.

        Beside CPU-bound threads, a call of `done` can take seconds. So the time starts after the first call, which
        sends the request, and only a call that began after the deadline shows that the node is late.
        """
        fd = self._connections[session].fd
        self._watch(fd, writing, partial(self.engine.wake, self.engine.task))
        finished = done()
        until = now() + timeout
        while not finished:
            yield until
            if session.error:
                raise ConnectionAbortedError

            overdue = now() >= until
            finished = done()
            if overdue and not finished:
                raise TimeoutError("timed out" if writing else "connected, but the TLS handshake timed out")
        self._unwatch(fd)

    def attach(self, session: Session, connection: Connection) -> None:
        self._connections[session] = connection
        self._watch(connection.fd, writing=False, action=partial(self._read, session))
        session.opened()

    def _read(self, session: Session) -> None:
        connection = self._connections.get(session)
        if not connection or not session.connected:  # until then, the bytes belong to the TLS handshake
            return

        try:
            for data in connection.receive():
                if data:
                    session.received(data)
                else:
                    session.close(Unavailable("the node closed the connection"))
                if session.error:
                    return
        except OSError as error:
            session.close(_failure(error, connection))

    def write(self, session: Session, data: bytes, droppable: bool) -> bool:
        connection = self._connections.get(session)
        if connection is None:
            return False
        if session.congested and droppable:
            return False

        try:
            data = connection.seal(data)
        except OSError as error:
            session.close(_failure(error, connection))
            return False

        if session.congested:
            self._unsent[session] += data
            return True
        return self._send(session, connection, data, droppable)

    def _send(self, session: Session, connection: Connection, data: bytes, droppable: bool) -> bool:
        """Send what fits, and buffer or drop the rest. Return False only if none of it will ever be sent."""
        possibly_sent = connection.tls is not None  # a TLS record cannot be left out of the stream
        try:
            count = connection.sock.send(data)
            data = data[count:]
            possibly_sent = True
        except BlockingIOError:
            possibly_sent = possibly_sent or not droppable
        except OSError as error:
            self._read(session)  # the replies, or the TLS alert, that came before the failure
            session.close(_failure(error, connection))
            return possibly_sent

        if data:
            session.congested = True
            self._unsent[session] = data if possibly_sent else b""
            self._watch(connection.fd, writing=True, action=partial(self._flush, session))
        return possibly_sent

    def _flush(self, session: Session) -> None:
        if session in self._unsent:
            connection = self._connections[session]
            del self._watched[connection.fd, True]
            self._selector.remove_writer(connection.fd)
            session.flushed()
            self._send(session, connection, self._unsent.pop(session), droppable=False)

    def close(self, session: Session, reset: bool) -> None:
        connection = self._connections.pop(session, None)
        if connection:
            self._unsent.pop(session, None)
            self._unwatch(connection.fd)
            connection.close(reset)
