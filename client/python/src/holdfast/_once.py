"""What `once` returns, with or without a function."""

import sys
from typing import NamedTuple, NoReturn

from ._core.scheduler import log


class OnceResult[T](NamedTuple):
    """Whether this call has run the job, and its function's value. The result is true if it has."""

    ran: bool
    value: T | None = None

    def __bool__(self) -> bool:
        return self.ran


class BaseOnceDecorator:
    """The result of `once` without a function, which runs nothing by itself.

    The key alone names the job, so a call with other arguments is skipped too. A warning about differing arguments
    would also fire for correct programs, which pass `self` or a timestamp.
    """

    _exiting = staticmethod(sys.is_finalizing)  # kept here, because the globals of any module may be None by then

    def __init__(self, key: str) -> None:
        self._key = key
        self._used = False

    def __bool__(self) -> NoReturn:
        self._used = True  # the error replaces the warning
        raise TypeError(self._mistake())

    def __del__(self) -> None:
        if not self._used and not self._exiting():
            log.warning("%s", self._mistake())

    def _mistake(self) -> str:
        return (f"once({self._key!r}, ...) got no function, so it runs nothing: "
                "pass the function as the third argument, or use the result as a decorator")
