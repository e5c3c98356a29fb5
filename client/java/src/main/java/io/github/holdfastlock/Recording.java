package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;
import java.util.concurrent.CountDownLatch;
import java.util.function.Function;

/**
 * Records the success of a job under once, which also releases its key. Until a leader has answered, the grant is
 * renewed, so that no waiter repeats the job after an outage (once-record).
 */
final class Recording extends Job<Void> {
    /** Applies if the call's wait is shorter. */
    private static final long SHORTEST_LIMIT = 60 * SECOND;
    private static final long PAUSE = 250 * MILLI;

    private final Hold hold;
    private final Grant grant;
    private final long succeededAt = Clock.now();
    private final long limit;

    private long until;
    private long warnAt = succeededAt + Engine.TRANSPORT_TIMEOUT;
    /** Why no further attempt starts, or null. */
    private String stopReason;

    private Call attempt;
    private long retryAt = PAST;
    /** Why the previous attempt has not recorded the success, or null. */
    private String obstacle;
    /** The error for the caller, once the recording was given up. */
    private NotRecordedException failure;

    private Recording(HeldLock lock) {
        super(lock.hold.engine);
        reportedAs("release", lock.keys());
        cleanup = true;
        hold = lock.hold;
        grant = hold.grants.getFirst();
        limit = Math.max(hold.options.waitNanos(), SHORTEST_LIMIT);
        until = succeededAt + limit;

        // The program's lock ends here, so that no callback, such as one that interrupts, follows the function.
        hold.releaseRequested.set(true);
        hold.recording = true;
        hold.giveUp();
    }

    /** Returns when the success is recorded. An interrupt leaves it the time of a release, and is preserved. */
    static void await(HeldLock lock) {
        try {
            var recording = new Recording(lock);
            Calls.await(recording, recording::awaitEnd, Function.identity());
        } catch (Error e) { // the job may not have started, so leave the release to the loop
            lock.hold.dropped = true;
            lock.hold.engine.loop.rescan = true;
            throw e;
        }
    }

    private void awaitEnd(CountDownLatch ended) {
        try {
            ended.await();
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
            engine.loop.submit(this::cancel);
            Calls.uninterruptibly(ended);
        }
    }

    @Override
    void cancel() {
        stop("the thread was interrupted");
    }

    private void stop(String reason) {
        if (stopReason == null) {
            until = Math.min(until, Clock.now() + Engine.TRANSPORT_TIMEOUT);
            warnAt = NEVER;
            stopReason = reason;
            wake();
        }
    }

    @Override
    void advance() {
        if (engine.closing()) {
            stop("the client was closed");
        }
        if (failure == null && attempt != null && attempt.done) {
            attemptEnded();
        }
        if (done) {
            return;
        }

        boolean stopped = stopReason != null && attempt == null && obstacle != null;
        if (failure == null && (stopped || timedOut(until))) {
            failure = notRecorded(whyGivenUp());
        }

        if (failure == null) {
            keepTrying();
        } else {
            releaseUnrecorded();
        }
    }

    private void keepTrying() {
        if (attempt == null && Clock.now() >= retryAt) {
            attempt = Call.success(hold, succeededAt).started(this::wake);
        }

        if (timedOut(warnAt)) {
            engine.workers.log(Level.WARNING, "the job " + grant.key + " has succeeded; trying for up to "
                    + Text.duration(limit) + " to record that: " + currentObstacle());
            warnAt = NEVER;
        }

        long nextAttempt = attempt == null ? retryAt : NEVER;
        sleepUntil(Math.min(nextAttempt, Math.min(warnAt, until)));
    }

    private void attemptEnded() {
        HoldfastException error = attempt.error;
        if (error instanceof NotHeldException || error instanceof RefusedException) {
            failure = notRecorded(error.getMessage());
        } else if (error != null) {
            retryAfter(error.getMessage());
        } else if (attempt.result.reply instanceof Reply.Busy busy) {
            retryAfter(busy.cause());
        } else {
            recorded();
        }
    }

    private void retryAfter(String cause) {
        obstacle = cause;
        retryAt = Clock.now() + PAUSE;
        attempt = null;
    }

    private void recorded() {
        // The leader no longer had the grant, although neither its lease nor a request of this client had ended it.
        boolean grantWasGone = attempt.result.reply instanceof Reply.Completed;
        boolean onlyRequest = obstacle == null && attempt.wasSentOnce();
        boolean broken = grantWasGone && onlyRequest && Clock.now() < grant.validUntil;

        grant.release = attempt; // it has released the key, so the hold sends nothing more
        hold.release();

        if (broken) {
            var loss = new LockLostException("lost the lock on " + hold + ": it was broken while the job ran, so"
                    + " another run may have overlapped; the success is recorded");
            hold.foundBroken(loss);
            super.fail(loss);
        } else {
            succeed(null);
        }
    }

    /** Waits for the release only if a leader can answer it, because an outage has already used up the time. */
    private void releaseUnrecorded() {
        if (!hold.observers.contains(this)) {
            release();
            hold.observers.add(this);
        }

        if (grant.release.done || !leaderResponds()) {
            super.fail(failure);
        }
    }

    private void release() {
        if (attempt != null) {
            attempt.cancel();
        }
        hold.release();
    }

    private boolean leaderResponds() {
        Session leader = engine.sessions.leader();
        return leader != null && !leader.suspected();
    }

    private String whyGivenUp() {
        String why = stopReason != null ? stopReason : "it was tried for " + Text.duration(limit);
        return why + "; " + currentObstacle();
    }

    private String currentObstacle() {
        if (engine.sessions.leader() == null) {
            return engine.connector.diagnosis.whyNoLeader().getMessage();
        }
        return obstacle != null ? obstacle : "the leader has not answered";
    }

    private NotRecordedException notRecorded(String why) {
        return new NotRecordedException(
                "the job " + grant.key + " succeeded, but may run again, because that was not recorded: " + why);
    }

    /** Ends the recording when the client's loop stops, or after an internal error. */
    @Override
    void fail(HoldfastException cause) {
        super.fail(failure != null ? failure : notRecorded(cause.getMessage()));
        release();
    }
}
