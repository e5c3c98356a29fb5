"""The clock for leases: monotonic, not slewed by a time daemon, and running during a suspend."""

import sys
import time
from functools import partial

if sys.platform == "linux":
    _suspended = float("-inf")

    def now() -> float:
        global _suspended
        # BOOTTIME minus MONOTONIC is the time spent suspended. Read in this order, the difference is never
        # too high, so its maximum is the best estimate. A program's tests may have frozen time.monotonic.
        suspended = time.clock_gettime(time.CLOCK_BOOTTIME) - time.clock_gettime(time.CLOCK_MONOTONIC)
        if suspended > _suspended:
            _suspended = suspended
        return time.clock_gettime(time.CLOCK_MONOTONIC_RAW) + _suspended
elif sys.platform == "darwin":
    def now() -> float:
        return time.clock_gettime(time.CLOCK_MONOTONIC_RAW)
else:
    now = partial(time.monotonic)  # freezegun replaces every global that is the function itself
