"""What all calls of a client share: waiting for a session, requests that are safe to repeat, and closing."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from logging import DEBUG, ERROR, WARNING
from typing import Protocol

from ..errors import Cancelled, Closed, Error, Indeterminate, NotHeld, Unavailable
from . import wire
from .background_releases import BackgroundReleases
from .connector import Connector
from .options import Config
from .scheduler import Scheduler, Steps, Task
from .session import Network, Request, Session, new_owner, refusal
from .skips import SkipLog

TRANSPORT_TIMEOUT = 5.0  # for finding the leader and getting its reply, besides any wait for a key
MAX_ATTEMPT_TIMEOUT = 1.0  # before a request that the server answers at once is sent again
# After this much silence, an acquire is held back until a ping is answered, because on a dead connection it would
# become indeterminate. Other requests can be repeated.
PING_FIRST_AFTER = 1.0
CLOSE_TIMEOUT = 2.0
OUTAGE_WARNING_AFTER = 3.0
OUTAGE_WARNING_EVERY = 60.0
MAX_PENDING = 8192  # per session, well below the number at which the server stops reading


@dataclass(slots=True)
class Outcome:
    """The result of Engine.call."""

    reply: wire.Reply  # neither a redirect nor a refusal
    sent_at: float  # of the attempt that it answers
    retried: bool  # another attempt may have been executed


class HeldGroup(Protocol):
    """What closing needs to know about the code that holds a lease. See lease.Group."""

    job: object
    campaigning: bool


class HeldLease(Protocol):
    """What the engine needs to end a lease. See lease.Lease."""

    valid_until: float
    release_sent: bool

    @property
    def group(self) -> HeldGroup: ...

    def has_token(self, key: bytes, token: int) -> bool: ...

    def lose(self, reason: str) -> None: ...

    def client_closed(self) -> None: ...

    def discard(self, used: bool = False) -> None: ...


class Engine(Scheduler):
    def __init__(self, config: Config, network: Network, now: Callable[[], float]) -> None:
        super().__init__(now)
        self.config = config
        self.connector = Connector(config, self, network, self._renamed)
        self.sessions = self.connector.sessions
        self.leases: set[HeldLease] = set()  # held, or lost but still taken for a block
        self.background_releases = BackgroundReleases(self)
        self.skips = SkipLog(self)
        self.awaited: list[HeldLease] = []  # lost by closing, and to be released when their blocks end
        self.generation = 0  # counts replaced clusters; a token is valid only within its generation
        self.closing = False
        self.fault: str | None = None  # why the core has stopped running, if it was not closed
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
        """Return the error of a call that ends before it has a result."""
        if self.fault:
            return Indeterminate(self.fault)
        if self.forked:
            return Closed("the call belongs to the parent process")
        return Closed("the client is closed") if self.closing else Cancelled("cancelled")

    def _renamed(self, reason: str) -> None:
        self.generation += 1
        for lease in list(self.leases):
            lease.lose(reason)

    def await_session(self, until: float, *, urgent_at: float, ping_first: bool = False,
                      sent: Sequence[Request] = ()) -> Steps[Session]:
        """Wait for a usable session with the leader. Before urgent_at, a search may just listen for an announcement.

        An answer to one of the attempts in sent ends the wait with an error. This is the rule overdue-renewal.
        """
        task = self.task
        sessions = self.sessions

        try:
            while True:
                leader = sessions.leader()
                now = self.now()
                if task.cancelled or sessions.closed:
                    raise self.interruption()
                if sent and _outcome(sent):
                    raise Unavailable("no session is needed any more")
                if now >= until:
                    raise sessions.waiters.get(task) or self.connector.why_no_leader()

                if leader and len(leader.pending) >= MAX_PENDING:
                    leader.drain()  # the search opens another session
                elif leader and not leader.congested and not leader.suspected():
                    needs_pong = ping_first and now - leader.last_read >= PING_FIRST_AFTER
                    if not needs_pong:
                        return leader
                    leader.ping()

                # Join the waiters. The connector leaves an error there if no attempt can succeed.
                misconfiguration = sessions.waiters.setdefault(task, None)
                if misconfiguration:
                    raise misconfiguration
                if sessions.needs_leader():
                    self.connector.search(urgent=now >= urgent_at, deadline=until)
                yield urgent_at if now < urgent_at < until else until
        finally:
            sessions.waiters.pop(task, None)
            if not sessions.waiters and self.connector.finder.searching:
                self.connector.replan()  # the search may end with its last call

    def call(self, build: Callable[[Session, int], bytes], until: float, *,
             attempt_timeout: float = MAX_ATTEMPT_TIMEOUT, generation: int | None = None,
             tolerated_delay: float = 0) -> Steps[Outcome]:
        """Repeat a request after each timeout until any attempt is answered.

        build returns the frame for a session and an owner. generation is that of the token in it, if there is one.
        No caller expects a reply within tolerated_delay, which is infinite for a watch or the search for an orphan.
        """
        sent: list[Request] = []
        urgent_at = self.now() + tolerated_delay if tolerated_delay else -math.inf

        try:
            while True:
                try:
                    session = yield from self.await_session(until, urgent_at=urgent_at, sent=sent)
                except Error:
                    yield from self._read_after_pause(sent, until)
                    outcome = _outcome(sent)
                    if outcome:
                        return outcome
                    raise

                if generation not in (None, self.generation):
                    raise NotHeld("the token belongs to a cluster that has been replaced")

                owner = new_owner()
                tolerates_delay = self.sessions.spread > 0 and self.now() < urgent_at
                request = session.send(owner, build(session, owner), tolerates_delay=tolerates_delay)
                if request is None:
                    continue
                sent.append(request)

                retry_at = min(request.sent_at + attempt_timeout, until)
                if retry_at < urgent_at < until:
                    retry_at = urgent_at
                while request.waiting and self.polled_at < retry_at and not self.task.cancelled:
                    yield retry_at
                    outcome = _outcome(sent)
                    if outcome:
                        return outcome

                if request.waiting and not self.task.cancelled:
                    self.log(DEBUG, "no reply from %s, retrying", session.address)
                    session.suspect()
        except Unavailable as error:
            may_have_changed_grant = any(each.reply is None and each.op in wire.CHANGES_GRANT for each in sent)
            if may_have_changed_grant:
                raise Indeterminate(f"the request was sent but not answered: {error}") from None
            raise
        finally:
            for request in sent:
                if request.waiting:
                    _withdraw(request)

    def _read_after_pause(self, sent: list[Request], until: float) -> Steps[None]:
        """If the deadline has passed since the last poll, wait for another. This is the rule paused-client."""
        while self.polled_at < until <= self.now() and any(request.waiting for request in sent):
            yield until

    def ping(self) -> Steps[None]:
        yield from self.call(lambda _, owner: wire.encode_ping(owner), self.now() + TRANSPORT_TIMEOUT)

    def log_outages(self, key: str) -> Steps[None]:
        """Warn while there is no leader, because a campaign reports that in no other way."""
        warn_at = self.now() + OUTAGE_WARNING_AFTER
        while not self.task.cancelled:
            if self.sessions.leader():
                warn_at = self.now() + OUTAGE_WARNING_AFTER
            elif self.now() >= warn_at:
                self.log(WARNING, "still campaigning for %r: %s", key, self.connector.why_no_leader())
                warn_at = self.now() + OUTAGE_WARNING_EVERY
            yield self.now() + 1

    def close_when_idle(self) -> Steps[None]:
        """Close once every lock has ended and every clean-up has finished."""
        self.task.daemon = True
        while not self.closing and (self.background_releases or self._has_work()):
            yield self.now() + 0.25
        yield from self.close(release=False)

    def close(self, release: bool, caller: object = None) -> Steps[None]:
        """End all calls and locks, give the clean-up a moment, and close every session once no job needs one."""
        self.task.daemon = True  # or it would cancel and wait for itself
        self.closing = True

        released = {lease for lease in self.leases if release and not lease.group.campaigning}
        self.awaited += [lease for lease in self.leases - released if lease.group.job]
        for lease in list(self.leases):  # first, so that each holder is told before its key is freed
            lease.client_closed()
        for lease in released:
            lease.discard(used=True)

        for task in self.tasks:
            if not task.daemon and not task.finishes:
                self.cancel(task)
            self.wake(task)
        yield from self._await_cleanup(caller)

        if self._running_jobs():
            self.start(Task(self._close_after_jobs(), self.on_closed_late, daemon=True))
        else:
            yield from self._disconnect()

    def _has_work(self) -> bool:
        """Report whether a call, lock or clean-up is in progress. In an outage, background releases do not count."""
        leader = self.sessions.leader()
        if self.background_releases and leader and not leader.suspected():
            return True
        return not all(task.daemon for task in self.tasks)

    def _running_jobs(self) -> set[object]:
        """Return the threads or tasks that have yet to release a key that may still be taken."""
        unreleased = (lease for lease in self.awaited if not lease.release_sent)
        self.awaited = [lease for lease in unreleased if lease in self.leases or self.now() < lease.valid_until]
        return {lease.group.job for lease in self.awaited}

    def _await_cleanup(self, caller: object) -> Steps[None]:
        until = self.now() + CLOSE_TIMEOUT
        while self.now() < until:
            other_jobs = self._running_jobs() - {caller}  # the caller's own job cannot end while it waits here
            if not other_jobs and not self._has_work():
                return
            yield self.now() + 0.005

    def _close_after_jobs(self) -> Steps[None]:
        while self._running_jobs():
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
        self.fault = fault
        self.closing = True
        self.sessions.closed = True
        self.log(ERROR, "%s; its calls fail and its locks are lost", fault, error=cause)
        for lease in list(self.leases):
            lease.lose(fault)

        for task in list(self.tasks):
            task.error = self.interruption()
            task.done = True
            if task.on_done:
                task.on_done()
        self.sessions.close_all(self.interruption())


def _outcome(sent: Sequence[Request]) -> Outcome | None:
    """Return the outcome of the first attempt that a leader has answered, or raise its refusal."""
    for request in sent:
        reply = request.reply
        if reply is None or isinstance(reply, wire.Moved):
            continue
        if isinstance(reply, wire.Refused):
            raise refusal(reply)

        # Only a redirect proves that an attempt was not executed.
        retried = len(sent) > 1 and sum(not isinstance(each.reply, wire.Moved) for each in sent) > 1
        return Outcome(reply, request.sent_at, retried)
    return None


def _withdraw(request: Request) -> None:
    """Stop waiting for a reply."""
    if request.op == wire.OP_HOLDERS:  # or the watch would keep its place on the server
        request.session.cancel(request)
    request.session.pending.pop(request.owner, None)
