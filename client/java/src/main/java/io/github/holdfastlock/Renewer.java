package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

/** Renews one grant of a hold. It is a task of its own, so that a renewal costs the same for any number of keys. */
final class Renewer extends Task {
    /** Even a long lease is renewed this often, because only a renewal reveals that the lock was broken. */
    private static final long MAX_RENEWAL_INTERVAL = 85 * SECOND;

    private final Hold hold;
    private final Grant grant;
    private final LockOptions options;

    /** Whether a renewal has found that the grant is not held. */
    private boolean gone;

    // The renewal in progress.
    private Call keep;
    private long keepSeconds;
    private long overdueAt;
    private boolean inJeopardy;

    // The next renewal.
    private long retryAt = PAST;
    /** Whether a renewal was asked for, which is then repeated until it is answered. */
    private boolean requested;
    private long requestedSeconds;

    Renewer(Hold hold, Grant grant) {
        super(hold.engine);
        this.hold = hold;
        this.grant = grant;
        options = hold.options;
    }

    /** Renews now, for the given lease and for long enough to reach the hold's takenUntil (minimum-hold). */
    void request(long seconds) {
        stop();

        // One renewal answers all callers that wait for one.
        requestedSeconds = requested ? Math.max(requestedSeconds, seconds) : seconds;
        setRequested(true);
        retryAt = PAST;
        hold.refusal = null;
        wake();
    }

    /** Cancels the renewal in progress, and the timer for the next. */
    void stop() {
        if (keep != null) {
            keep.cancel();
            keep = null;
        }
        sleepUntil(NEVER);
    }

    @Override
    void step() {
        sleepUntil(hold.needsRenewal() ? advance() : NEVER);
    }

    /** Advances the renewal, and returns when it next needs attention. */
    private long advance() {
        if (keep != null && keep.done) {
            onDone();
            keep = null;
        }

        if (keep != null && !inJeopardy) {
            if (!timedOut(overdueAt)) {
                return overdueAt;
            }
            enterJeopardy(new UnavailableException("a renewal is overdue"));
        }
        if (!wantsRenewal()) {
            return NEVER;
        }

        long now = Clock.now();
        long due = nextRenewal();
        if (now < due) {
            return due;
        }

        start(now);
        return overdueAt;
    }

    private boolean wantsRenewal() {
        // Keys that wait for the others are renewed even if the caller has turned renewal off (several-keys).
        boolean automatic = hold.renews() || !hold.hasAllKeys();
        boolean canStart = !gone && keep == null;
        return canStart && (automatic || requested);
    }

    private long nextRenewal() {
        if (requested) {
            return retryAt;
        }

        long interval = Math.min(options.leaseSeconds() * SECOND / 3, MAX_RENEWAL_INTERVAL);
        return Math.max(retryAt, grant.renewedAt + interval);
    }

    private void start(long now) {
        if (requested) {
            long restOfMinimum = Math.ceilDiv(hold.takenUntil - Clock.monotonic(), SECOND);
            keepSeconds = Math.max(requestedSeconds, restOfMinimum);
        } else {
            keepSeconds = options.leaseSeconds();
        }

        // The lease deadline of a lost lock may have passed (renew-after-loss).
        long until = hold.held() ? grant.validUntil : now + MAX_RENEWAL_INTERVAL;
        Call next = Call.keep(engine, grant, keepSeconds, until);
        next.cleanup = hold.call.outlastsClose();
        if (!requested) { // no caller waits for it (patient-renewal)
            next.toleratesDelayUntil = now + engine.sessions.toleratedDelay(grant.validUntil - now);
        }

        keep = next.started(this::wake);
        overdueAt = Math.max(now + attemptTimeout(), next.toleratesDelayUntil);
    }

    private long attemptTimeout() {
        return Call.keepTimeout(options.leaseSeconds());
    }

    private void onDone() {
        hold.wake();
        hold.observers.forEach(Task::wake);
        if (keep.error == null) {
            // The lease counts from the request, because the reply may have been delayed (lease-deadline).
            grant.leased(keep.result.sentAt, keepSeconds);
            setRequested(false);
            setInJeopardy(false);
            hold.reportIfSafe();
            return;
        }

        retryAt = Clock.now() + attemptTimeout();
        if (keep.error instanceof NotHeldException) {
            hold.grantsGone += change(gone, true);
            gone = true;
            hold.end(keep.error.getMessage());
            return;
        }

        enterJeopardy(keep.error);
        if (keep.error instanceof RefusedException && requested) {
            hold.refusal = keep.error;
            setRequested(false);
        }
    }

    private void enterJeopardy(HoldfastException why) {
        setInJeopardy(true);
        hold.reportJeopardy(grant, why);
    }

    private void setInJeopardy(boolean value) {
        hold.grantsInJeopardy += change(inJeopardy, value);
        inJeopardy = value;
    }

    private void setRequested(boolean value) {
        hold.renewalsRequested += change(requested, value);
        requested = value;
    }

    /** Returns how a flag's change affects the hold's count of that flag. A repeated step thus counts only once. */
    private static int change(boolean from, boolean to) {
        return (to ? 1 : 0) - (from ? 1 : 0);
    }
}
