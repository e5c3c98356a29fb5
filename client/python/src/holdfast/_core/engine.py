"""What all calls of a client share: waiting for a session, requests that are safe to repeat, and closing."""

import math
from collections.abc import Callable
from logging import DEBUG, ERROR, WARNING
from typing import TYPE_CHECKING

from ..errors import Cancelled, Closed, Error, Indeterminate, NotHeld, Unavailable, Unsupported
from . import wire
from .backlog import Backlog
from .connector import Connector
from .link import Link, Network, Request, new_owner, refusal
from .options import Config
from .scheduler import Scheduler, Steps, Task

if TYPE_CHECKING:
    from .lease import Lease

TRANSPORT_TIMEOUT = 5.0
CLOSE_TIMEOUT = 2.0
IDLE_AFTER = 1.0
OUTAGE_WARNING_AFTER, OUTAGE_WARNING_EVERY = 3.0, 60.0
MAX_PENDING = 8192  # per session, well below the number at which the server stops reading


def require_version2(link: Link, what: str) -> None:
    if not link.peer.oldest:
        raise Unsupported(f"{what} needs protocol version 2, which {link.address} lacks; upgrade the cluster",
                          wire.UNSUPPORTED)


class Engine(Scheduler):
    def __init__(self, config: Config, network: Network, now: Callable[[], float]) -> None:
        super().__init__(now)
        self.config = config
        self.connector = Connector(config, self, network, self._renamed)
        self.sessions = self.connector.sessions
        self.leases: set["Lease"] = set()  # held, or lost but still taken for a block
        self.backlog = Backlog(self)
        self.awaited: list["Lease"] = []  # lost by closing, and to be released when their blocks end
        self.generation = 0  # counts replaced clusters; a token is valid only within its generation
        self.closing = False
        self.fault: str | None = None  # why the core has stopped running, if it was not closed
        self.expiry_hint = ""  # a known reason for which leases may run out
        self.inherited: Callable[[], bool] = lambda: False
        self.on_closed_late: Callable[[], object] = lambda: None  # after close has returned

    @property
    def forked(self) -> bool:
        """Whether this is a child process's copy, which must do nothing."""
        return self.inherited()

    @property
    def closed(self) -> bool:
        return self.sessions.closed

    def interruption(self) -> Error:
        if self.fault:
            return Indeterminate(self.fault)
        if self.forked:
            return Closed("the call belongs to the parent process")
        return Closed("the client is closed") if self.closing else Cancelled("cancelled")

    def _renamed(self, reason: str) -> None:
        self.generation += 1
        for lease in list(self.leases):
            lease.lose(reason)

    def session(self, until: float, *, prompt_at: float, fresh: bool = False) -> Steps[Link]:
        """Wait for a session with the leader. A fresh one has had a reply within the last second."""
        task, sessions = self.task, self.sessions
        try:
            while True:
                link, now = sessions.leader(), self.now()
                if task.cancelled or sessions.closed:
                    raise self.interruption()
                if now >= until:
                    raise sessions.waiters.get(task) or self.connector.failure()
                if link and len(link.pending) >= MAX_PENDING:
                    link.retire()
                elif link and not link.congested and not link.suspect():
                    if not fresh or now - link.heard_at < IDLE_AFTER:
                        return link
                    link.ping()
                if error := sessions.waiters.setdefault(task, None):
                    raise error
                if sessions.needs_leader():
                    self.connector.search(now >= prompt_at, until)
                yield prompt_at if now < prompt_at < until else until
        finally:
            sessions.waiters.pop(task, None)
            if not sessions.waiters and self.connector.finder.searching:
                self.connector.replan()

    def call(self, build: Callable[[Link, int], bytes], until: float, *, timeout: float = 1.0,
             generation: int | None = None, patience: float = 0) -> Steps[tuple[wire.Reply, float, bool]]:
        """Repeat a request after each timeout until it is answered.

        No caller expects a reply within `patience`, which is infinite for a watch or a clean-up.
        Return the reply, when its request was sent, and whether another attempt may have been executed.
        """
        sent: list[Request] = []
        prompt_at = self.now() + patience if patience else -math.inf
        try:
            while True:
                try:
                    link = yield from self.session(until, prompt_at=prompt_at)
                except Error:
                    while self.polled_at < until <= self.now() and any(request.waiting for request in sent):
                        yield until
                    if answer := _answer(sent):
                        return answer
                    raise
                if answer := _answer(sent):
                    return answer
                if generation not in (None, self.generation):
                    raise NotHeld("the token belongs to a cluster that has been replaced")
                owner, patient = new_owner(), self.sessions.spread > 0 and self.now() < prompt_at
                if (request := link.send(owner, build(link, owner), patient=patient)) is None:
                    continue
                sent.append(request)
                retry_at = min(request.sent_at + timeout, until)
                if retry_at < prompt_at < until:
                    retry_at = prompt_at
                while request.waiting and self.polled_at < retry_at and not self.task.cancelled:
                    yield retry_at
                    if answer := _answer(sent):
                        return answer
                if request.waiting and not self.task.cancelled:
                    self.log(DEBUG, "no reply from %s, retrying", link.address)
                    link.doubt()
        except Unavailable as error:
            if any(r.reply is None and r.op in b"RDKL" for r in sent):
                raise Indeterminate(f"the request was sent but not answered: {error}") from None
            raise
        finally:
            for request in sent:
                if request.waiting:
                    if request.op == ord("W"):
                        request.link.cancel(request)
                    request.link.pending.pop(request.owner, None)

    def ping(self) -> Steps[None]:
        yield from self.call(lambda _, owner: wire.encode(b"P", owner), self.now() + TRANSPORT_TIMEOUT)

    def log_outages(self, key: str) -> Steps[None]:
        """Warn while there is no leader, because a campaign reports that in no other way."""
        warn_at = self.now() + OUTAGE_WARNING_AFTER
        while not self.task.cancelled:
            if self.sessions.leader():
                warn_at = self.now() + OUTAGE_WARNING_AFTER
            elif self.now() >= warn_at:
                self.log(WARNING, "still campaigning for %r: %s", key, self.connector.failure())
                warn_at = self.now() + OUTAGE_WARNING_EVERY
            yield self.now() + 1

    def close_when_idle(self) -> Steps[None]:
        """Close once every lock has ended and every clean-up has finished."""
        self.task.daemon = True
        while not self.closing and (self.backlog or self._busy()):
            yield self.now() + 0.25
        yield from self.close(False)

    def close(self, release: bool, caller: object = None) -> Steps[None]:
        """End all calls and locks, give the clean-up a moment, and close every session once no block needs one."""
        self.task.daemon = self.closing = True
        released = {lease for lease in self.leases if release and not lease.leading}
        self.awaited += [lease for lease in self.leases - released if lease.runner]
        for lease in list(self.leases):
            lease.client_closed()
        for lease in released:
            lease.discard(used=True)
        for task in self.tasks:
            if not task.daemon and not task.finishes:
                self.cancel(task)
            self.wake(task)
        yield from self._await_cleanup(caller)
        if self._runners():
            self.start(Task(self._linger(), self.on_closed_late, daemon=True))
        else:
            yield from self._disconnect()

    def _busy(self) -> bool:
        """Report whether a call, lock or clean-up is in progress. In an outage, the backlog does not count."""
        leader = self.sessions.leader()
        if self.backlog and leader and not leader.suspect():
            return True
        return not all(task.daemon for task in self.tasks)

    def _runners(self) -> set[object]:
        """Return the threads or tasks that have yet to release a key that may still be taken."""
        unreleased = (lease for lease in self.awaited if not lease.release_sent)
        self.awaited = [lease for lease in unreleased if lease in self.leases or self.now() < lease.valid_until]
        return {lease.runner for lease in self.awaited}

    def _await_cleanup(self, caller: object) -> Steps[None]:
        until = self.now() + CLOSE_TIMEOUT
        while self.now() < until and (self._runners() - {caller} or self._busy()):
            yield self.now() + 0.005

    def _linger(self) -> Steps[None]:
        while self._runners():
            yield self.now() + 0.05
        yield from self._await_cleanup(None)
        yield from self._disconnect()

    def _disconnect(self) -> Steps[None]:
        self.sessions.closed = True
        self.sessions.close_all(self.interruption())
        for task in self.tasks:
            self.cancel(task)
        yield -math.inf  # let them end first

    def abort(self, fault: str, cause: BaseException) -> None:
        """Lose every lock and fail every call, because the core will never run again."""
        self.fault, self.closing, self.sessions.closed = fault, True, True
        self.log(ERROR, "%s; its calls fail and its locks are lost", fault, error=cause)
        for lease in list(self.leases):
            lease.lose(fault)
        for task in list(self.tasks):
            task.error, task.done = self.interruption(), True
            if task.on_done:
                task.on_done()
        self.sessions.close_all(self.interruption())


def _answer(sent: list[Request]) -> tuple[wire.Reply, float, bool] | None:
    for request in sent:
        reply = request.reply
        if reply and reply.op != "M":
            if reply.op == "E":
                raise refusal(reply)
            repeated = len(sent) > 1 and any(r is not request and (not r.reply or r.reply.op != "M") for r in sent)
            return reply, request.sent_at, repeated
    return None
