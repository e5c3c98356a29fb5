"""The releases that got no reply in time (PROTOCOL.md, "background-release")."""

from collections import deque
from collections.abc import Callable
from logging import DEBUG, WARNING

from ..errors import Error, Indeterminate, Unavailable
from .scheduler import Scheduler, Steps, Task

MAX_RELEASES = 65_536
MAX_WORKERS = 64  # so that a long outage costs memory, but no more work
RETRY_PAUSE = 1.0  # between the starts of two attempts; one fails sooner only if the nodes reject the client

Release = Callable[[], Steps[None]]


class BackgroundReleases:
    """Repeats each release until it is answered or the client is closed."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._queue: deque[Release] = deque()
        self._workers = 0

    def __bool__(self) -> bool:
        return self._workers > 0

    def add(self, release: Release) -> None:
        if len(self._queue) + self._workers >= MAX_RELEASES:
            self._scheduler.log(WARNING, "too many releases are unanswered; another key will expire with its lease")
        elif self._workers >= MAX_WORKERS:
            self._queue.append(release)
        else:
            self._workers += 1
            self._scheduler.start(Task(self._work(release), daemon=True))

    def _work(self, first: Release) -> Steps[None]:
        yield from self._repeat(first)
        while self._queue:
            yield from self._repeat(self._queue.popleft())
        self._workers -= 1

    def _repeat(self, release: Release) -> Steps[None]:
        scheduler = self._scheduler
        while not scheduler.task.cancelled:
            retry_at = scheduler.now() + RETRY_PAUSE
            try:
                yield from release()
                return
            except (Unavailable, Indeterminate):
                yield from scheduler.sleep(retry_at)
            except Error as error:
                scheduler.log(DEBUG, "a background release has ended: %s", error)
                return
