"""The acquire, its new attempts and its orphans (PROTOCOL.md, section 15)."""

import math
import random
from logging import DEBUG

from ..errors import Busy, Error, Indeterminate, LockLost, Timeout, Unavailable, Unsupported
from . import wire
from .engine import TRANSPORT_TIMEOUT, Engine, require_version2
from .lease import Lease, release_eventually, renew
from .link import Link, Request, Term, new_owner, refusal
from .options import Spec
from .scheduler import Steps, Task
from .sessions import RECENT_CALL

CONFIRM_DELAY = 0.1  # for a request to be committed before its effect is queried
NEGLIGIBLE = 0.02  # a shorter delay before sending is no reason for a frame in milliseconds
SHORT_WAIT = 0.1  # the ping of an idle session could use up such a wait, and could not become overdue within it
STALE_AFTER = 0.1  # a key that waited this long for the others starts a new lease, unless renewal is automatic


class LostEarly(Indeterminate, LockLost):
    """A key was lost before its call returned. Callers may catch it as either error."""


class Acquire:
    """One call. All of its keys and attempts share one deadline."""

    def __init__(self, engine: Engine, keys: list[bytes], spec: Spec) -> None:
        self.engine = engine
        self.keys = keys
        self.spec = spec
        self.began = engine.now()
        self.deadline = self.began + spec.wait + TRANSPORT_TIMEOUT
        self.send_by = self.began + spec.wait if spec.wait else self.deadline
        self.leases: list[Lease] = []
        self.current_key = keys[0]  # the latest that the call has asked for
        self.task = Task(self._run())
        self.delivered = False
        self.runner: object = None  # these two are passed on to the leases
        self.leading = False

    def _run(self) -> Steps[None]:
        engine, task = self.engine, self.task
        outages = engine.start(Task(engine.log_outages(self.keys[0].decode()), daemon=True)) if self.leading else None
        try:
            for key in self.keys:
                if self.leases:
                    self.began = engine.now()  # time spent on other keys earns no place in this queue
                self.current_key = key
                lease = yield from self._acquire(key)
                lease.group, lease.runner, lease.leading = self.leases, self.runner, self.leading
                self.leases.append(lease)
                lease.listeners.append(lambda: engine.cancel(task))
                lease.hold()
            yield from self._start_holding()
        except Error as error:
            lost = next(filter(None, map(Lease.failure, self.leases)), None)
            self.abandon()
            if lost and not engine.closing and not isinstance(error, Indeterminate):
                raise LostEarly(f"{self._name(key)}: {lost}, before the call could return it") from None
            raise
        finally:
            if outages:
                engine.cancel(outages)

    def _start_holding(self) -> Steps[None]:
        """Start the minimum and maximum hold of all keys, and give the cluster a moment to record the minimum."""
        engine, spec, last = self.engine, self.spec, self.leases[-1]
        now = engine.now()
        for lease in self.leases:
            lease.automatic, lease.taken_until = spec.renew, now + spec.at_least
            if spec.at_most:
                lease.limit_hold(now + spec.at_most)
            stale = not spec.renew and lease.renewed_at < last.renewed_at - STALE_AFTER
            if spec.at_least > spec.lease or lease is not last and (spec.at_least or stale):
                lease.extend()
        # An outage is no reason to skip the work, so the extensions then go on in the background.
        deliver_by = min(self.deadline, *(lease.valid_until for lease in self.leases))
        until = now + min((deliver_by - now) / 2, TRANSPORT_TIMEOUT)
        while any(lease.extending for lease in self.leases) and engine.now() < until:
            yield until
            if self.task.cancelled:
                raise engine.interruption()
            for lease in self.leases:
                if lease.refusal:
                    lease.refusal.args = (f"{self._name(lease.key)}: at_least: {lease.refusal}",)
                    raise lease.refusal

    def deliver(self) -> None:
        """The final validity check, made by the caller's thread as it returns the lock."""
        lost = next(filter(None, map(Lease.failure, self.leases)), None)
        if lost or self.engine.now() >= self.deadline:
            raise Indeterminate(f"{self._name(self.keys[-1])}: the grant was delivered too late and is being released"
                                + (f": {lost}" if lost else ""))
        self.delivered = True

    def abandon(self) -> None:
        """Leave nothing behind, whatever state the call is in."""
        self.engine.cancel(self.task)
        for lease in self.leases:
            lease.discard(used=self.delivered)

    @staticmethod
    def _name(key: bytes) -> str:
        return f"acquire {key.decode()!r}"

    def _acquire(self, key: bytes) -> Steps[Lease]:
        engine, task = self.engine, self.engine.task
        orphans = Orphans(engine, key, self.spec)
        attempts = 0
        try:
            while True:
                try:
                    return (yield from self._attempt(key, orphans, attempts > 0))
                except Indeterminate as error:
                    backoff = min(0.04 * 2 ** min(attempts, 4), 0.5)
                    attempts += 1
                    if not self.spec.retry or not self.spec.wait or task.cancelled or engine.now() >= self.send_by:
                        raise
                    engine.log(DEBUG, "%s: starting another attempt, because %s", self._name(key), error)
                    yield from engine.sleep(min(engine.now() + random.uniform(backoff / 2, backoff), self.send_by))
        except Error as error:
            if orphans.owners and not isinstance(error, Indeterminate):
                expired = isinstance(error, (Timeout, Unavailable)) and engine.now() >= self.send_by
                if not (isinstance(error, Timeout) or expired) or not (yield from orphans.confirm(self.deadline)):
                    error = Indeterminate(f"an earlier attempt may hold the key, and then: {error}")
                elif expired:
                    error = Timeout(f"not granted within {self.spec.wait:g} s")
            error.args = (f"{self._name(key)}: {error}",)
            raise error from None
        finally:
            orphans.finish()

    def _attempt(self, key: bytes, orphans: "Orphans", again: bool) -> Steps[Lease]:
        """Send one owner until a node may have executed it, and never after that."""
        engine, spec, owner = self.engine, self.spec, 0
        if engine.now() >= self.send_by:
            if not spec.wait:  # callers take the timeout of an immediate attempt to mean that the key is held
                raise Unavailable("no leader took the request in time")
            raise Timeout(f"not granted within {spec.wait:g} s")
        while True:
            prompt = engine.now() - self.began < RECENT_CALL
            link = yield from engine.session(self.send_by, fresh=self.send_by - engine.now() > SHORT_WAIT,
                                             prompt_at=-math.inf if prompt else math.inf)
            owner = owner or new_owner()  # only now, or a memory image of a waiting call would repeat it
            frame, wait = self._frame(link, key, owner, again)
            if (request := link.send(owner, frame, droppable=True, patient=not prompt)) is None:
                continue
            generation = engine.generation
            yield from self._await(request)
            if (reply := request.reply) is None:
                orphans.add(owner, link.term, request.sent_at + wait)
                raise Indeterminate(f"the request was sent but not answered: {link.error}")
            if reply.op in "AG":
                try:
                    return (yield from self._accept(key, request, reply, generation))
                except Indeterminate:
                    orphans.add(owner, link.term, engine.now())
                    raise
            if reply.op == "T":
                if engine.task.cancelled:
                    raise engine.interruption()
                raise Timeout(f"not granted within {spec.wait:g} s" if spec.wait else "the key is taken")
            if reply.op == "B":
                raise Busy(reply.text or "the key's queue or the server is full, try again later")
            if reply.op == "E":
                raise refusal(reply)
            again = True

    def _frame(self, link: Link, key: bytes, owner: int, again: bool) -> tuple[bytes, float]:
        """Return the frame to write now, and the wait in it."""
        spec, now = self.spec, self.engine.now()
        left = min(max(self.send_by - now, 0.001), spec.wait)
        extended = spec.limit != 1 or spec.value or max(spec.wait, spec.lease) > wire.MAX_SECONDS_V1
        if extended:
            require_version2(link, "a limit, a shared lock, a value, or a wait or lease over 255 s")
        if spec.at_least and link.peer.oldest < 2:
            raise Unsupported("at_least needs protocol version 2 on every node; upgrade the cluster", wire.UNSUPPORTED)
        late = spec.wait and (again or now - self.began >= NEGLIGIBLE)
        # A whole number of seconds leaves a fraction too, once earlier keys have used a part of it.
        fractional = spec.wait % 1 or math.ceil(left) - left >= NEGLIGIBLE
        # Milliseconds need version 2 only on the leader. Without it, the wait is rounded up instead of refused.
        precise = link.peer.oldest and (late or fractional)
        if not extended and not precise:
            return wire.encode(b"A", math.ceil(left), spec.lease, owner, text=key), math.ceil(left)
        queued = int((now - self.began) * 1000) if late else 0
        return wire.encode(b"X", math.ceil(left * 1000), spec.lease * 1000, spec.limit, queued, owner, len(key),
                           text=key + spec.value), left

    def _await(self, request: Request) -> Steps[None]:
        engine, link = self.engine, request.link
        cancel_at = self.send_by if self.spec.wait > wire.MAX_SECONDS_V1 else math.inf
        cancel_sent = False
        while request.waiting:
            if engine.polled_at >= self.deadline:
                link.close(Unavailable(f"{link.address} did not answer an acquire by its deadline"))
            elif not cancel_sent and (engine.task.cancelled or engine.now() >= cancel_at):
                cancel_sent, cancel_at = True, math.inf
                link.cancel(request)
            else:
                yield min(self.deadline, cancel_at)

    def _accept(self, key: bytes, request: Request, reply: wire.Reply, generation: int) -> Steps[Lease]:
        engine, now = self.engine, self.engine.now()
        token, waited_ms, *slot = reply.fields
        began = min(request.sent_at + waited_ms / 1000, now)
        if max(now - request.sent_at, waited_ms / 1000) > wire.MAX_SECONDS_V1:  # the clocks may have drifted apart
            try:
                began = yield from renew(engine, key, token, self.spec.lease, self.deadline, generation)
            except Error:
                began = -math.inf
        lease = Lease(engine, key, token, slot[0] if slot else 0, self.spec, began)
        lease.generation = generation
        if engine.task.cancelled or engine.closing:
            lease.discard()
            raise engine.interruption()
        if engine.now() >= self.deadline or lease.failure() or generation != engine.generation:
            lease.discard()
            raise Indeterminate("the grant arrived too late and is being released")
        return lease


class Orphans:
    """The indeterminate attempts of one acquire. Any grant to them is released in the background."""

    def __init__(self, engine: Engine, key: bytes, spec: Spec) -> None:
        self.engine = engine
        self.key = key
        self.spec = spec
        self.owners: list[int] = []
        self._queued: dict[int, Term] = {}  # those that may still be granted, and the leaders that received them
        self.calling = True  # the acquire is still in progress
        self._wait_end = -math.inf  # none of them is queued after this time
        self._clear_at = -math.inf  # none of them held the key at this time
        self._confirming: Task[object] | None = None
        self._task: Task[None] | None = None

    def add(self, owner: int, leader: Term, wait_end: float) -> None:
        self._queued[owner] = leader
        self.owners.append(owner)
        self._wait_end = max(self._wait_end, wait_end + CONFIRM_DELAY)
        if self._task is None or self._task.done:
            self._task = self.engine.start(Task(self._hunt()))
            self._task.finishes = True
        else:
            self.engine.wake(self._task)

    def finish(self) -> None:
        """Report that the caller no longer waits. A few more queries follow."""
        self.calling = False
        if self._task:
            self.engine.wake(self._task)

    def confirm(self, until: float) -> Steps[bool]:
        """Report whether the leader shows, after every wait has ended, that none of them holds the key."""
        engine = self.engine
        self._confirming, self._wait_end = engine.task, max(self._wait_end, engine.now())
        if self._task:
            engine.wake(self._task)
        while self._clear_at < self._wait_end and engine.now() < until and not engine.task.cancelled:
            yield until
        return self._clear_at >= self._wait_end

    def _hunt(self) -> Steps[None]:
        engine, pauses = self.engine, [3, 1, 0.2, 0.05]
        long = max(self.spec.wait, self.spec.lease) > wire.MAX_SECONDS_V1
        while True:
            closing, calling = engine.closing, self.calling  # a round misses the grants made after it began
            try:
                yield from self._query()
            except Error as error:
                engine.log(DEBUG, "failed to look for an orphaned grant of %r: %s", self.key.decode(), error)
            now = engine.now()
            if closing and not calling or self._clear_at >= self._wait_end and self._confirming:
                return
            if calling:
                until = now + (CONFIRM_DELAY if self._confirming else 1)
                while self.calling and engine.closing == closing and not (self._queued or self._confirming):
                    until = now
                    yield math.inf
                while self.calling and engine.now() < until and engine.closing == closing:
                    yield until
                    if self._confirming:
                        until = min(until, max(self._wait_end, now + CONFIRM_DELAY))
            elif pauses or long and now < self._wait_end + 60:
                until = now + (pauses.pop() if pauses else 15)
                while engine.now() < until and not engine.closing:
                    yield until
            else:
                return

    def _query(self) -> Steps[None]:
        engine, began, found = self.engine, self.engine.now(), False
        for holder in self.owners[:]:
            asked: list[Term] = []

            def build(link: Link, owner: int) -> bytes:
                asked.append(link.term)
                if link.peer.oldest:
                    return wire.encode(b"F", owner, holder, text=self.key)
                return wire.encode(b"Q", owner, text=self.key)

            until = engine.now() + max(TRANSPORT_TIMEOUT, self.spec.lease)
            reply, _, _ = yield from engine.call(build, until, patience=math.inf)
            token, owner = reply.fields[:2]
            if token and owner in self.owners:
                found = True
                engine.log(DEBUG, "releasing the orphaned grant of %r with token %d", self.key.decode(), token)
                yield from release_eventually(engine, self.key, token, engine.generation)
            elif holder in self._queued and all(term.supersedes(self._queued[holder]) for term in asked):
                del self._queued[holder]  # its queue has ended with its leader
        if not found:
            self._clear_at = began
            if self._confirming:
                engine.wake(self._confirming)
