"""The search for grants that no caller has seen (PROTOCOL.md, "orphans" and "Waiting through a failover")."""

import math
from logging import DEBUG

from ..errors import Error
from . import wire
from .engine import TRANSPORT_TIMEOUT, Engine
from .grant import Grant
from .options import Spec
from .scheduler import Steps, Task
from .session import Session, Term

CONFIRM_DELAY = 0.1  # for a request to be committed before its effect is queried
HOLDER_POLL_INTERVAL = 1.0  # between queries while a later attempt waits for the key
# The delays between the queries after the acquire has ended. One query is not enough: the server may still be
# executing the request, or may not have noticed yet that its session is gone.
ORPHAN_QUERY_DELAYS = (0.05, 0.2, 1.0, 3.0)
# With a wait or lease over 255 s, an orphan could block the key for hours, so the queries go on at this interval.
ORPHAN_POLL_INTERVAL = 15.0


class Orphans:
    """The indeterminate attempts of one acquire. Any grant to them is released in the background."""

    def __init__(self, engine: Engine, key: bytes, spec: Spec) -> None:
        self.engine = engine
        self.key = key
        self.spec = spec
        self.owners: list[int] = []
        self._queued: dict[int, Term] = {}  # those that may still be granted, and the leaders that received them
        self._acquiring = True  # the acquire is still in progress
        self._wait_end = -math.inf  # none of them is queued after this time
        self._absent_at = -math.inf  # none of them held the key at this time
        self._confirming: Task[object] | None = None  # the caller of confirm_timeout
        self._task: Task[None] | None = None

    def add(self, owner: int, sent_to: Term, wait_end: float) -> None:
        self._queued[owner] = sent_to
        self.owners.append(owner)
        self._wait_end = max(self._wait_end, wait_end + CONFIRM_DELAY)

        if self._task is None or self._task.done:
            self._task = self.engine.start(Task(self._search()))
            self._task.finishes = True
        else:
            self.engine.wake(self._task)

    def detach(self) -> None:
        """Let the search go on without its acquire, which has ended."""
        self._acquiring = False
        if self._task:
            self.engine.wake(self._task)

    def confirm_timeout(self, until: float) -> Steps[bool]:
        """Report whether the leader shows, after every wait has ended, that none of them holds the key."""
        engine = self.engine
        self._confirming = engine.task
        self._wait_end = max(self._wait_end, engine.now())
        if self._task:
            engine.wake(self._task)

        while not self._confirmed() and engine.now() < until and not engine.task.cancelled:
            yield until
        return self._confirmed()

    def _confirmed(self) -> bool:
        return self._confirming is not None and self._absent_at >= self._wait_end

    def _search(self) -> Steps[None]:
        engine = self.engine
        delays = list(ORPHAN_QUERY_DELAYS)
        long_lived = max(self.spec.wait, self.spec.covering_lease) > wire.MAX_SECONDS_V1
        while True:
            # A round misses the grants that are made after it began, so the state at its start counts.
            was_closing = engine.closing
            was_acquiring = self._acquiring
            try:
                yield from self._query_all()
            except Error as error:
                engine.log(DEBUG, "failed to look for an orphaned grant of %r: %s", self.key.decode(), error)

            last_round = was_closing and not was_acquiring
            if last_round or self._confirmed():
                return

            poll_until = self._wait_end + 4 * ORPHAN_POLL_INTERVAL
            if was_acquiring:
                yield from self._pause_beside_acquire(was_closing)
            elif delays:
                yield from self._pause(delays.pop(0))
            elif long_lived and engine.now() < poll_until:
                yield from self._pause(ORPHAN_POLL_INTERVAL)
            else:
                return

    def _pause_beside_acquire(self, was_closing: bool) -> Steps[None]:
        """Wait for the next round, which begins at once if the acquire ends or the client starts to close."""
        def unchanged() -> bool:
            return self._acquiring and self.engine.closing == was_closing

        began = self.engine.now()
        until = began + (CONFIRM_DELAY if self._confirming else HOLDER_POLL_INTERVAL)

        # While no orphan can be granted, there is nothing to ask. Any news then starts a round without a pause.
        while unchanged() and not self._queued and not self._confirming:
            until = began
            yield math.inf

        while unchanged() and self.engine.now() < until:
            yield until
            if self._confirming:  # only a query after the end of every wait can confirm the timeout
                earliest_useful = max(self._wait_end, began + CONFIRM_DELAY)
                until = min(until, earliest_useful)

    def _pause(self, delay: float) -> Steps[None]:
        until = self.engine.now() + delay
        while self.engine.now() < until and not self.engine.closing:
            yield until

    def _query_all(self) -> Steps[None]:
        began = self.engine.now()
        found = False
        for orphan in self.owners.copy():  # the acquire may add one meanwhile
            found |= yield from self._release_if_granted(orphan)

        if not found:
            self._absent_at = began
            if self._confirming:
                self.engine.wake(self._confirming)

    def _release_if_granted(self, orphan: int) -> Steps[bool]:
        """Ask the leader about one owner, and report whether that has found a grant."""
        engine = self.engine
        asked: list[Term] = []

        def build(session: Session, owner: int) -> bytes:
            asked.append(session.term)
            return wire.encode_find(owner, self.key, holder=orphan)

        until = engine.now() + max(TRANSPORT_TIMEOUT, self.spec.covering_lease)
        outcome = yield from engine.call(build, until, tolerated_delay=math.inf)
        state = outcome.reply
        assert isinstance(state, wire.State)

        if state.token and state.holder == orphan:
            engine.log(DEBUG, "releasing the orphaned grant of %r with token %d", self.key.decode(), state.token)
            result = wire.Result.NOT_STARTED if self.spec.listed else None
            yield from Grant(engine, self.key, state.token, engine.generation, result).release_eventually()
            return True

        absent_at_later_leader = orphan in self._queued and all(term.supersedes(self._queued[orphan]) for term in asked)
        if absent_at_later_leader:
            del self._queued[orphan]  # its queue has ended with its leader
        return False
