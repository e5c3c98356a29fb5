"""A job whose result the cluster lists: `once`, or a minimum hold with `listed` (PROTOCOL.md, sections 21 and 22)."""

import math
from collections.abc import Callable

from ..errors import Error
from .options import Spec


class Skipped(Error):
    """The job has succeeded within its period. `once` turns this into its result, so no caller sees it."""


class Listing:
    """What the requests of such a job say about its call."""

    def __init__(self, spec: Spec, called_at: float) -> None:
        self.spec = spec
        self.period_ms = math.ceil(round(spec.period * 1000, 6))  # 0 for a minimum hold. round removes a float's error
        self.called_at = called_at
        self.ended_at: float | None = None  # of its function
        self.is_cancelled: Callable[[], bool] = lambda: False  # by its caller
