package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.List;
import java.util.function.Function;

/**
 * The ways in which a thread waits for one key, where that can take more than one call.
 *
 * @param <E> what an interrupt makes it throw
 */
record Contender<E extends Exception>(Engine engine, Key key, LockOptions options, Acquire.Releaser releaser,
        Calls.Waiter<E> waiter) {
    /** How long an outage or a series of Busy replies lasts before the first warning. */
    static final long WARN_AFTER = 3 * SECOND;
    static final long WARN_EVERY = 60 * SECOND;

    /** A wait this short can end before a healthy client has connected and sent its request. */
    private static final long SHORT_WAIT = SECOND;

    /** Returns the lock, or null if the key stayed taken. However short the wait, the leader is asked. */
    HeldLock attempt(long wait) throws E {
        Acquire call = call(wait);
        try {
            return await(call);
        } catch (LockTimeoutException _) {
            return null;
        } catch (UnavailableException e) {
            boolean leaderMayAnswer = call.missedLeader || wait < SHORT_WAIT;
            if (wait == 0 || !leaderMayAnswer) {
                throw e;
            }
            return attempt(0);
        }
    }

    /** Acquires the key without a time limit, by repeating the longest wait through timeouts and outages. */
    HeldLock persist() throws E {
        var outages = new OutageLog(engine, key);
        var busy = new BusyStreak();

        try {
            engine.loop.submit(() -> outages.start(null));
            while (true) {
                Acquire call = call(Text.MAX_DURATION);
                try {
                    return await(call);
                } catch (LockTimeoutException | BusyException | IndeterminateException | UnavailableException e) {
                    // Only a campaign outlasts settings that have never worked.
                    boolean failedEarly = e instanceof UnavailableException && Clock.now() < call.sendUntil;
                    boolean misconfigured = failedEarly && !engine.sessions.reached();
                    if (misconfigured && !call.scoped()) {
                        throw e;
                    }

                    if (busy.warnsOf(e, Clock.now())) {
                        Workers.logNow(Level.WARNING, "still waiting: " + e.getMessage(), null);
                    }
                    Workers.logNow(Level.DEBUG, e.getMessage() + "; trying again", null);
                    pause();
                }
            }
        } finally {
            outages.abandoned = true;
        }
    }

    /** Keeps repeated failures from becoming a busy loop. */
    void pause() throws E {
        long until = Clock.now() + Clock.jitter(400 * MILLI);
        var timer = new Job<Void>(engine) {
            @Override
            void advance() {
                sleepUntil(until);
                if (timedOut(until)) {
                    succeed(null);
                }
            }
        };

        Calls.await(timer, waiter, Function.identity());
    }

    private Acquire call(long wait) {
        return new Acquire(engine, List.of(key), options.withWait(Duration.ofNanos(wait)), releaser);
    }

    private HeldLock await(Acquire call) throws E {
        return Calls.await(call, waiter, call::deliver);
    }

    /** Warns while there is no leader, because a wait without a time limit reports that in no other way. */
    private static final class OutageLog extends Job<Void> {
        private final Key key;
        private long warnAt = Clock.now() + WARN_AFTER;

        OutageLog(Engine engine, Key key) {
            super(engine);
            this.key = key;
        }

        @Override
        void advance() {
            long now = Clock.now();
            if (engine.sessions.leader() != null) {
                warnAt = now + WARN_AFTER;
            } else if (now >= warnAt) {
                engine.workers.log(Level.WARNING,
                        "still waiting for " + key + ": " + engine.connector.diagnosis.whyNoLeader().getMessage());
                warnAt = now + WARN_EVERY;
            }

            sleepUntil(now + SECOND);
        }
    }
}
