"""What a lock needs to know about the StreamingResponse of Starlette and FastAPI."""

import io
import weakref
from collections.abc import AsyncIterator
from typing import Any

# Exact types, because a subclass may compute its items.
_DATA: tuple[type, ...] = (io.BytesIO, io.StringIO, str, list, tuple, type(iter([])), type(iter(())))


def content(body: object) -> object:
    """Return what the view passed to the response. Starlette wraps any synchronous content in an async generator."""
    frame = getattr(body, "ag_frame", None)
    if frame and frame.f_globals.get("__name__") == "starlette.concurrency":
        return frame.f_locals.get("iterator", body)
    return body


def is_in_memory(body: object) -> bool:
    """Report whether body only sends data that is already complete."""
    return type(content(body)) in _DATA


def drop_body_when_sent(response: Any) -> None:
    """Make response let go of its body when sending ends in any way.

    Starlette never closes a body, and after a disconnect the response stays in a traceback's reference cycle. The
    event loop closes a dropped body at once, in a new task, where the request's cancellation cannot cut that short.
    """
    send_body: Any = getattr(type(response), "stream_response", None)
    if not send_body or "stream_response" in vars(response):
        return
    reference = weakref.ref(response)  # a cycle would keep the lock of a response that is discarded unsent

    async def stream_response(*args: Any, **kwargs: Any) -> None:
        sending: Any = reference()
        try:
            await send_body(sending, *args, **kwargs)
        finally:
            sending.body_iterator = _empty()

    response.stream_response = stream_response


async def _empty() -> AsyncIterator[bytes]:
    return
    yield  # makes this a generator
