"""The acquire and its new attempts (PROTOCOL.md, section 15)."""

import math
import random
from functools import partial
from logging import DEBUG

from ..errors import Busy, Error, Indeterminate, LockLost, Refused, Timeout, Unavailable, UnknownRun
from . import wire
from .engine import TRANSPORT_TIMEOUT, Engine
from .grant import Grant
from .lease import Group, Lease
from .listing import Listing, Skipped
from .maximum import start_maximum_hold
from .options import Spec
from .orphans import Orphans
from .renewer import Renewer
from .scheduler import Steps, Task
from .session import Request, Session, new_owner, refusal
from .sessions import RECENT_CALL

FIRST_RETRY_PAUSE = 0.04  # the limit of the random pause before a new attempt, which doubles
MAX_RETRY_PAUSE = 0.5
NEGLIGIBLE = 0.02  # a shorter delay before sending is no reason for a frame in milliseconds
SHORT_WAIT = 0.1  # the ping of an idle session could use up such a wait, and could not become overdue within it
MAX_LATENESS = 0.25  # busy threads delay a call by less; a longer stall may outlast a rival's minimum hold
STALE_AFTER = 0.1  # a key that waited this long for the others starts a new lease, unless renewal is automatic


class LostEarly(Indeterminate, LockLost):
    """A key was lost before its call returned. Callers may catch it as either error."""


class Acquire:
    """One call. All of its keys and attempts share one deadline."""

    def __init__(self, engine: Engine, keys: list[bytes], spec: Spec) -> None:
        self.engine = engine
        self.keys = keys
        self.spec = spec
        self.wait = spec.wait  # see _drop_wait
        self.began = engine.now()
        self.deadline = self.began + spec.wait + TRANSPORT_TIMEOUT
        # An immediate attempt has no wait to spend on finding the leader, so it may use the time for the transport.
        self.send_until = self.began + spec.wait if spec.wait else self.deadline

        self.enclosing: dict[bytes, dict[int, int]] = {}  # by key, the tokens and owners of parent processes
        self.group = Group()
        self.group.listing = Listing(spec, self.began) if spec.listed else None
        self.leases = self.group.leases
        self.renewers: list[Renewer] = []  # one for each lease
        self.current_key = keys[0]  # the latest that the call has asked for
        self.task = Task(self._run())
        self.delivered = False

    def _run(self) -> Steps[None]:
        engine = self.engine
        outage_log = None
        if self.group.campaigning:
            outage_log = engine.start(Task(engine.log_outages(self.keys[0].decode()), daemon=True))

        try:
            for key in self.keys:
                if self.leases:
                    self.began = engine.now()  # time spent on other keys earns no place in this queue
                self.current_key = key
                lease = yield from self._acquire(key)

                renewer = Renewer(lease)
                self.renewers.append(renewer)
                self.leases.append(lease)
                lease.listeners.append(partial(engine.cancel, self.task))  # its loss ends the wait for the other keys
                lease.hold(renewer.task)

            self._start_holding()
            if any(renewer.minimum_waiter for renewer in self.renewers):
                yield from self._await_minimum()
        except Error as error:
            lost = self.failure()
            self.abandon()
            if lost and not engine.closing and not isinstance(error, Indeterminate):
                raise LostEarly(f"{self._name(key)}: {lost}, before the call could return it") from None
            raise
        finally:
            if outage_log:
                engine.cancel(outage_log)

    def _start_holding(self) -> None:
        """Start the minimum and maximum hold of all keys, which count from the last grant."""
        spec = self.spec
        last = self.leases[-1]
        now = self.engine.now()
        for renewer in self.renewers:
            lease = renewer.lease
            lease.renews = spec.renew
            lease.hold_until = now + spec.at_least
            if spec.at_most:
                start_maximum_hold(lease, now + spec.at_most)

            # The first lease of the last key covers the minimum. An earlier key's is shorter, or partly used.
            stale = not spec.renew and lease.renewed_at < last.renewed_at - STALE_AFTER
            if lease is not last and (spec.at_least or stale):
                renewer.request_minimum()

    def _await_minimum(self) -> Steps[None]:
        """Give the cluster a moment to record the minimum hold.

        An outage is no reason to skip the work, so those renewals then go on in the background.
        """
        engine = self.engine
        now = engine.now()
        deliver_by = min(self.deadline, *(lease.valid_until for lease in self.leases))
        until = now + min((deliver_by - now) / 2, TRANSPORT_TIMEOUT)

        for renewer in self.renewers:
            while renewer.minimum_waiter and engine.now() < until:
                yield until
                if self.task.cancelled:
                    raise engine.interruption()

            refused = renewer.minimum_refusal
            if refused:
                refused.args = (f"{self._name(renewer.lease.grant.key)}: at_least: {refused}",)
                raise refused

    def failure(self) -> LockLost | None:
        """Return why one of the keys was lost, if any was."""
        for lease in self.leases:
            lost = lease.failure()
            if lost:
                return lost
        return None

    def deliver(self) -> None:
        """The final validity check, made by the caller's thread as it returns the lock."""
        lost = self.failure()
        if lost or self.engine.now() >= self.deadline:
            message = f"{self._name(self.keys[-1])}: the grant was delivered too late and is being released"
            raise Indeterminate(f"{message}: {lost}" if lost else message)
        self.delivered = True

    def abandon(self) -> None:
        """Leave nothing behind, whatever state the call is in."""
        self.engine.cancel(self.task)
        for lease in self.leases:
            lease.discard(used=self.delivered)

    @staticmethod
    def _name(key: bytes) -> str:
        return f"acquire {key.decode()!r}"

    def _first_lease(self, key: bytes) -> int:
        """Return the lease to acquire with. A caller that dies while it waits for a later key has done no work."""
        return self.spec.covering_lease if key == self.keys[-1] else self.spec.lease

    def _acquire(self, key: bytes) -> Steps[Lease]:
        """Acquire one key, with a new attempt after each that is indeterminate."""
        orphans = Orphans(self.engine, key, self.spec)
        retries = 0

        try:
            if key in self.enclosing:
                yield from self._refuse_if_enclosed(key, self.enclosing[key])
            while True:
                try:
                    return (yield from self._attempt(key, orphans, again=retries > 0))
                except Indeterminate as error:
                    if not self._may_retry():
                        raise
                    self.engine.log(DEBUG, "%s: starting another attempt, because %s", self._name(key), error)
                    yield from self._back_off(retries)
                    retries += 1
        except Error as error:
            # These answer a call of once, whatever has become of its earlier attempts.
            ends_run = isinstance(error, (Skipped, UnknownRun))
            if orphans.owners and not ends_run and not isinstance(error, Indeterminate):
                error = yield from self._account_for_orphans(error, orphans)
            error.args = (f"{self._name(key)}: {error}",)
            raise error from None
        finally:
            orphans.detach()

    def _drop_wait(self) -> bool:
        """Turn a wait that has ended before a key's first attempt into 0, and report whether that was allowed.

        A later key always gets its attempt (rule several-keys). The first key gets one only if a busy process has just
        used up the wait, and a leader can answer at once (rule no-late-send).
        """
        lateness = self.engine.now() - self.send_until
        if self.wait == 0 or lateness < 0:
            return False

        is_first_key = not self.leases
        if is_first_key:
            leader = self.engine.sessions.leader()
            if not leader or leader.congested or leader.suspected():
                return False
            if lateness > MAX_LATENESS:
                raise Unavailable(f"the wait of {self.wait:g} s ended before the request was sent; "
                                  "lengthen it, or use wait=0") from None

        self.wait = 0
        self.send_until = self.deadline
        return True

    def _refuse_if_enclosed(self, key: bytes, owners: dict[int, int]) -> Steps[None]:
        """Raise Refused if the program's own wrappers leave no room, because a timeout would pass for a rival's run.

        The environment alone proves nothing: a grant may have ended, or belong to another cluster.
        """
        def build(_: Session, owner: int) -> bytes:
            return wire.encode_holders(owner, key, wait_ms=0, holders_version=0, after=min(owners) - 1)

        until = self.deadline if self.leases else self.send_until  # earlier keys may have used up the wait
        try:
            outcome = yield from self.engine.call(build, until)
        except Refused:  # the acquire reports its own outcome
            return

        holders = outcome.reply.holders if isinstance(outcome.reply, wire.Page) else ()
        parents = [holder for holder in holders if owners.get(holder.token) == holder.owner and not holder.released]
        limits = [self.spec.limit] + [parent.limit for parent in parents if parent.limit]
        if len(parents) >= min(limits):
            raise Refused('a parent "holdfast lock" holds this key until this program exits; '
                          'remove one of the two locks, or start a service with "setsid -f"')

    def _may_retry(self) -> bool:
        still_waiting = self.wait > 0 and self.engine.now() < self.send_until
        return self.spec.retry and still_waiting and not self.task.cancelled

    def _back_off(self, retries: int) -> Steps[None]:
        limit = min(FIRST_RETRY_PAUSE * 2 ** min(retries, 4), MAX_RETRY_PAUSE)
        retry_at = self.engine.now() + random.uniform(limit / 2, limit)
        yield from self.engine.sleep(min(retry_at, self.send_until))

    def _account_for_orphans(self, error: Error, orphans: Orphans) -> Steps[Error]:
        """Return the call's error. A definite failure of the last attempt says nothing about the earlier ones."""
        wait_ended = isinstance(error, Unavailable) and self.engine.now() >= self.send_until
        if wait_ended or isinstance(error, Timeout):
            confirmed = yield from orphans.confirm_timeout(self.deadline)
            if confirmed:
                return error
        return Indeterminate(f"an earlier attempt may hold the key, and then: {error}")

    def _timeout(self) -> Timeout:
        return Timeout(f"not granted within {self.spec.wait:g} s" if self.spec.wait else "the key is taken")

    def _attempt(self, key: bytes, orphans: Orphans, again: bool) -> Steps[Lease]:
        """Send one owner until a node may have executed it, and never after that."""
        engine = self.engine
        owner = 0
        while True:
            now = engine.now()
            urgent = now - self.began < RECENT_CALL
            urgent_at = -math.inf if urgent else math.inf
            ping_first = self.send_until - now > SHORT_WAIT
            try:
                session = yield from engine.await_session(self.send_until, urgent_at=urgent_at, ping_first=ping_first)
            except Unavailable:
                if again or not self._drop_wait():
                    raise
                continue

            owner = owner or new_owner()  # only now, or a memory image of a waiting call would repeat it
            frame, wait_sent = self._encode(key, owner, again)
            request = session.send(owner, frame, droppable=True, tolerates_delay=not urgent)
            if request is None:  # definitely unsent
                continue

            generation = engine.generation  # the cluster may be replaced during the wait
            yield from self._await_reply(request)
            reply = request.reply
            if reply is None:
                orphans.add(owner, session.term, request.sent_at + wait_sent)
                raise Indeterminate(f"the request was sent but not answered: {session.error}")

            if isinstance(reply, wire.Acquired):
                grant = Grant(engine, key, reply.token, generation)
                try:
                    return (yield from self._accept(grant, reply, request.sent_at))
                except Indeterminate:  # its release is on the way, and the search has to confirm that
                    orphans.add(owner, session.term, engine.now())
                    raise

            if not isinstance(reply, wire.Moved):
                raise self._not_granted(key, reply)
            again = True

    def _not_granted(self, key: bytes, reply: wire.Reply) -> Error:
        if isinstance(reply, wire.Busy):
            return Busy(reply.cause or "the key's queue or the server is full, try again later")
        if isinstance(reply, wire.Done) and self.group.listing:
            listing = self.group.listing
            self.engine.skips.report(key, reply, listing.called_at, listing.period_ms)
            return Skipped("the job has succeeded within its period")
        if isinstance(reply, wire.Refused) and reply.code == wire.CODE_UNKNOWN_RUN:
            return UnknownRun(f"the job was not started: {reply.reason!r}; "
                              "check whether it is complete, and run it again if not")
        if isinstance(reply, wire.Refused):
            refused = refusal(reply)
            if reply.code == wire.CODE_BAD_LEASE and self._first_lease(key) > self.spec.lease:
                refused.args = (f"at_least: {refused}",)
            return refused
        if self.task.cancelled:  # the server confirms a cancellation with a timeout
            return self.engine.interruption()
        return self._timeout()

    def _encode(self, key: bytes, owner: int, again: bool) -> tuple[bytes, float]:
        """Return the frame to write now, and the wait in it."""
        spec = self.spec
        lease = self._first_lease(key)
        extended = spec.limit != 1 or spec.value or max(spec.wait, lease) > wire.MAX_SECONDS_V1

        # Only what is left of the wait is sent. It is 0 only for an immediate attempt.
        now = self.engine.now()
        left = min(max(self.send_until - now, 0.001), self.wait)
        whole_seconds = math.ceil(left)

        listing = self.group.listing
        if listing:
            frame = wire.encode_run(owner, key, spec.value, wait_ms=math.ceil(left * 1000), lease_ms=lease * 1000,
                                    period_ms=listing.period_ms, call_ms=int((now - listing.called_at) * 1000))
            return frame, left

        # A late request says how long its call has waited, to keep its place in the queue.
        late = self.wait > 0 and (again or now - self.began >= NEGLIGIBLE)
        # A whole number of seconds leaves a fraction too, once earlier keys have used a part of it.
        fractional = self.wait % 1 != 0 or whole_seconds - left >= NEGLIGIBLE
        if not (extended or late or fractional):
            return wire.encode_acquire(owner, key, wait=whole_seconds, lease=lease), whole_seconds

        queued_ms = int((now - self.began) * 1000) if late else 0
        frame = wire.encode_acquire_ext(owner, key, spec.value, wait_ms=math.ceil(left * 1000),
                                        lease_ms=lease * 1000, limit=spec.limit, queued_ms=queued_ms)
        return frame, left

    def _await_reply(self, request: Request) -> Steps[None]:
        """Wait for the reply or the end of the session, even after a cancellation: a grant may be on its way."""
        engine = self.engine
        session = request.session
        # During a long wait the server's clock may fall behind, so the client ends the wait itself.
        cancel_at = self.send_until if self.wait > wire.MAX_SECONDS_V1 else math.inf
        cancel_sent = False

        while request.waiting:
            gave_up = self.task.cancelled or engine.now() >= cancel_at
            if engine.polled_at >= self.deadline:
                session.close(Unavailable(f"{session.address} did not answer an acquire by its deadline"))
            elif gave_up and not cancel_sent:
                cancel_sent = True
                cancel_at = math.inf
                session.cancel(request)
            else:
                yield min(self.deadline, cancel_at)

    def _accept(self, grant: Grant, reply: wire.Acquired, sent_at: float) -> Steps[Lease]:
        """Return the lease of a grant, or release the grant and raise if the caller cannot use it."""
        engine = self.engine
        now = engine.now()
        waited = reply.waited_ms / 1000
        lease_start = min(sent_at + waited, now)
        length = self._first_lease(grant.key)

        # During a long wait the clocks may have drifted apart, so only a renewal gives a safe start.
        long_wait = max(now - sent_at, waited) > wire.MAX_SECONDS_V1
        if long_wait:
            try:
                lease_start = yield from grant.keep(length, self.deadline)
            except Error:
                lease_start = -math.inf  # the lease counts as lost

        lease = Lease(grant, reply.slot, self.spec, self.group, lease_start, length)
        if self.task.cancelled or engine.closing:
            lease.discard()
            raise engine.interruption()

        cluster_replaced = grant.generation != engine.generation
        if engine.now() >= self.deadline or lease.failure() or cluster_replaced:
            lease.discard()
            raise Indeterminate("the grant arrived too late and is being released")
        return lease
