package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * Releases the client's own grants, and repeats each release until it is answered or the client is closed
 * (background-release). The lease is no limit, because nothing expires while the cluster has no leader.
 */
final class Releases extends Task {
    private static final int MAX_UNANSWERED = 1 << 16;
    /** Keeps a backlog from crowding out the renewals when the cluster returns. */
    private static final int MAX_IN_FLIGHT = 256;

    /** The grants, oldest first, and until when their keys are to stay taken. */
    private final Map<Grant, Long> unanswered = new LinkedHashMap<>();
    private final Map<Grant, Call> inFlight = new HashMap<>();
    private long retryAt = PAST;

    Releases(Engine engine) {
        super(engine);
    }

    /** Starts and returns the first attempt, whose outcome is the caller's. */
    Call start(Grant grant, long takenUntil, Runnable whenDone) {
        Call first = Call.release(engine, grant, takenUntil);
        return first.started(() -> {
            if (!first.settled() && !engine.closing()) {
                retryLater(grant, takenUntil);
            }
            whenDone.run();
        });
    }

    private void retryLater(Grant grant, long takenUntil) {
        if (unanswered.size() < MAX_UNANSWERED) {
            unanswered.put(grant, takenUntil);
            wake();
        } else {
            engine.workers.log(Level.WARNING,
                    "too many releases are unanswered; the lock on " + grant.key + " ends with its lease");
        }
    }

    @Override
    void step() {
        inFlight.forEach((grant, call) -> {
            if (call.settled()) {
                unanswered.remove(grant);
            } else if (call.done) {
                retryAt = Clock.now() + Clock.jitter(SECOND / 2); // a rejected certificate fails a call at once
            }
        });
        inFlight.values().removeIf(call -> call.done);

        if (engine.closing()) {
            if (!engine.closed() && engine.sessions.leader() != null) { // an outage must not delay the exit
                retryOldest();
            }
        } else if (Clock.now() < retryAt) {
            sleepUntil(retryAt);
        } else {
            retryOldest();
        }
    }

    private void retryOldest() {
        unanswered.keySet().stream()
                .limit(MAX_IN_FLIGHT)
                .forEach(grant -> inFlight.computeIfAbsent(grant, this::retry));
    }

    private Call retry(Grant grant) {
        Call call = Call.release(engine, grant, unanswered.get(grant));
        call.background = true;
        call.cleanup = engine.closing(); // close cancels the earlier attempts
        return call.started(this::wake);
    }
}
