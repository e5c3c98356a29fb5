"""Records the success of a job under `once` (PROTOCOL.md, "once-record")."""

from logging import WARNING

from ..errors import Busy, Error, Indeterminate, NotRecorded, Unavailable
from . import wire
from .engine import TRANSPORT_TIMEOUT
from .grant import Grant
from .listing import Listing
from .scheduler import Steps
from .session import Session

MIN_RECORD_TIME = 60.0  # applies if the call's wait is shorter
RETRY_PAUSE = 0.25


def not_recorded(key: bytes, cause: object) -> NotRecorded:
    return NotRecorded(f"the job {key.decode()!r} succeeded but may run again, "
                       f"because its success was not recorded: {cause}")


def record_success(grant: Grant, listing: Listing) -> Steps[bool]:
    """Record the success, which releases the grant, or raise NotRecorded.

    Report whether the grant was gone before the first request.
    """
    engine = grant.engine
    limit = max(listing.spec.wait, MIN_RECORD_TIME)
    began = engine.now()
    succeeded_at = listing.ended_at or began
    warned = False
    sent_before = False

    def build(_: Session, owner: int) -> bytes:
        now = engine.now()
        call_ms = int((now - listing.called_at) * 1000)
        age_ms = int((now - succeeded_at) * 1000)
        return wire.encode_success(owner, grant.key, grant.token, period_ms=listing.period_ms, call_ms=call_ms,
                                   age_ms=age_ms)

    while True:
        cause: Error
        until = min(engine.now() + TRANSPORT_TIMEOUT, began + limit)
        try:
            outcome = yield from engine.call(build, until, generation=grant.generation)
        except (Unavailable, Indeterminate) as error:
            cause = error
        except Error as error:
            raise not_recorded(grant.key, error) from None
        else:
            reply = outcome.reply
            if isinstance(reply, wire.NotHeld):
                raise not_recorded(grant.key, "the lock and the period had both ended when the leader was reached")
            if not isinstance(reply, wire.Busy):
                return isinstance(reply, wire.Done) and not outcome.retried and not sent_before
            cause = Busy(reply.cause or "the server or the identity's quota is full")

        sent_before = sent_before or not isinstance(cause, Unavailable)
        yield from engine.sleep(engine.now() + RETRY_PAUSE)
        if engine.closing:
            raise not_recorded(grant.key, f"the client was closed ({cause})")
        if engine.task.interrupted or listing.is_cancelled():
            raise not_recorded(grant.key, f"the call was cancelled ({cause})")
        if engine.now() >= began + limit:
            raise not_recorded(grant.key, f"the call gave up after {limit:g} s ({cause})")

        if engine.now() >= began + TRANSPORT_TIMEOUT and not warned:
            warned = True
            engine.log(WARNING, "the job %r succeeded; trying for up to %.0f s to record that: %s",
                       grant.key.decode(), limit, cause)
