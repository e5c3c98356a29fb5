"""Adapts to the program's runtime: real threads, gevent or eventlet.

The core always runs on a real thread with real sockets, even under monkey-patching. A call that blocks the hub then
delays no renewal, and a forked child inherits no greenlet that would use the parent's connection. Only the waits of
callers, and the program's own callbacks, run on the hub.
"""

import _socket
import importlib
import os
import socket
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

Action = Callable[[], object]


def patched_by() -> str | None:
    """Name the library that has monkey-patched the program, which it may do at any time."""
    if getattr(sys.modules.get("gevent.monkey"), "saved", None):
        return "gevent"
    if getattr(sys.modules.get("eventlet.patcher"), "already_patched", None):
        return "eventlet"
    return None


def original(module: str, name: str) -> Any:
    """Return a member of the standard library as it is without monkey-patching. Call this at import."""
    library = patched_by()
    if library == "gevent":
        return sys.modules["gevent.monkey"].get_original(module, name)
    load = sys.modules["eventlet.patcher"].original if library else importlib.import_module
    return getattr(load(module), name)


thread_id: Callable[[], int] = original("_thread", "get_ident")
real_lock: Callable[[], threading.Lock] = original("_thread", "allocate_lock")
real_rlock: Callable[[], threading.RLock] = original("_thread", "RLock")
_start_new_thread = original("_thread", "start_new_thread")
_main_thread = thread_id()  # or at least the one that loads the program
_forks = 0


def _after_fork() -> None:
    global _forks, _main_thread
    _forks = _forks + 1
    _main_thread = thread_id()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def process() -> tuple[int, int]:
    """Identify this process among its ancestors, one of which may have had the same ID."""
    return os.getpid(), _forks


def on_main_thread() -> bool:
    return thread_id() == _main_thread


def start_thread(name: str, run: Action) -> None:
    """Start a real daemon thread, or raise RuntimeError."""
    if "gevent" in sys.modules or "eventlet" in sys.modules:  # a Thread fails to end if it is patched while it runs
        _start_new_thread(run, ())
    else:
        threading.Thread(target=run, name=name, daemon=True).start()


class _Pipe(_socket.socket):
    def __del__(self) -> None:  # not sooner, because any thread may be sending
        self.close()


class Wakeup:
    """A descriptor that any thread can make readable."""

    def __init__(self) -> None:
        pair = getattr(_socket, "socketpair", socket.socketpair)()
        self._ends = [_Pipe(fileno=end.detach()) for end in pair]
        for end in self._ends:
            end.setblocking(False)
        self.fd = self._ends[0].fileno()

    def set(self) -> None:
        with suppress(BlockingIOError):  # full of earlier wake-ups
            ends = self._ends
            if ends:
                _, writer = ends
                writer.send(b"\0")

    def clear(self) -> None:
        with suppress(BlockingIOError):
            ends = self._ends
            if ends:
                reader, _ = ends
                reader.recv(4096)

    def close(self) -> None:
        """Drop the sockets. A thread that is in set keeps both open, so it cannot write to a reused descriptor."""
        self._ends = []


class Hub:
    """The event loop of gevent or eventlet on one thread."""

    semaphore: Callable[[int], Any]
    spawn: Callable[[Action], object]

    def call_soon(self, action: Action) -> None:
        """Run action, which must not block, on the hub's thread. Safe in any thread."""
        raise NotImplementedError


class _GeventHub(Hub):
    def __init__(self, hub: Any) -> None:
        self._loop = hub.loop
        self.semaphore = importlib.import_module("gevent.lock").Semaphore
        self.spawn = sys.modules["gevent"].spawn

    def call_soon(self, action: Action) -> None:
        with suppress(ValueError):  # the loop was destroyed with its thread
            self._loop.run_callback_threadsafe(action)


class _EventletHub(Hub):
    """eventlet has no call that is safe in another thread, so a greenlet listens on a socket."""

    def __init__(self, hub: Any) -> None:
        self._posted: deque[Action] = deque()
        self._wakeup = Wakeup()
        self.semaphore = sys.modules["eventlet"].Semaphore
        self.spawn = sys.modules["eventlet"].spawn_n
        self.spawn(partial(self._listen, process()))

    def call_soon(self, action: Action) -> None:
        self._posted.append(action)
        self._wakeup.set()

    def _listen(self, owner: tuple[int, int]) -> None:
        while process() == owner:  # a forked child's copy must not consume the parent's wake-ups
            self._wakeup.clear()
            while self._posted:
                action = self._posted.popleft()
                action()
            # A child can remove the descriptor from the epoll instance that it shares. The timeout adds it again.
            with suppress(TimeoutError):
                sys.modules["eventlet.hubs"].trampoline(self._wakeup.fd, read=True, timeout=1, timeout_exc=TimeoutError)


_hubs: dict[int, tuple[object, Hub]] = {}  # by thread, with what each was made for


def current_hub() -> Hub | None:
    """Return the hub to which the caller has to yield while it waits, or None if it has to block its thread."""
    library = patched_by()
    if library is None:
        return None

    caller = sys.modules["greenlet"].getcurrent()
    if caller.parent is None and not on_main_thread():  # as in the library's own thread pool
        return None
    hub = sys.modules["gevent" if library == "gevent" else "eventlet.hubs"].get_hub()
    if caller is getattr(hub, "greenlet", hub):  # a finalizer or a signal handler, which cannot yield there
        return None

    wanted = (hub, process())  # a thread ID can be reused, and a forked child needs its own
    made_for, adapter = _hubs.get(thread_id(), (None, None))
    if adapter is None or made_for != wanted:
        adapter = _GeventHub(hub) if library == "gevent" else _EventletHub(hub)
        _hubs[thread_id()] = (wanted, adapter)
    return adapter


def blocks_event_loop() -> bool:
    """Report whether a wait of the caller would keep an asyncio loop from running."""
    get_running_loop = getattr(sys.modules.get("asyncio"), "get_running_loop", None)
    if get_running_loop is None:
        return False

    try:
        get_running_loop()
    except RuntimeError:
        return False
    # All greenlets of a thread see its loop, but one that waits on a hub lets the loop's greenlet run.
    return current_hub() is None


class Gate:
    """What one caller waits on, and any thread opens. Unlike an Event, KeyboardInterrupt cannot corrupt it."""

    def __init__(self, hub: Hub | None = None) -> None:
        self._hub = hub
        self._lock = hub.semaphore(1) if hub else real_lock()
        self._lock.acquire()

    def open(self) -> None:
        if self._hub:
            self._hub.call_soon(self._lock.release)
        else:
            try:
                self._lock.release()
            except RuntimeError:  # it is open already
                pass

    def wait(self, timeout: float) -> bool:
        """Report whether the gate was opened in time, and close it again."""
        return bool(self._lock.acquire(timeout=timeout))
