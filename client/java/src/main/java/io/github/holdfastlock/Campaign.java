package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;

/**
 * Leads, on the calling thread, until a term ends with the lock still held (campaign).
 *
 * @param <T> the leader's result
 * @param <E> the checked exception that the leader throws
 */
final class Campaign<T, E extends Exception> {
    /** For a term's callbacks to return. They may block, and that must not stop the campaign. */
    private static final long CALLBACK_TIMEOUT = 2 * SECOND;

    private final Contender<InterruptedException> candidate;
    private final HoldfastClient.Leader<T, E> leader;
    /** Whether the lock was expiring when the latest term ended. */
    private boolean toldToStop;
    /** Whether a callback was told so. An interrupt of that term is then taken to be the callback's. */
    private boolean calledBack;

    Campaign(Contender<InterruptedException> candidate, HoldfastClient.Leader<T, E> leader) {
        this.candidate = candidate;
        this.leader = leader;
    }

    T run() throws E, InterruptedException {
        HoldfastClient.Work<T, E> term = this::lead;
        boolean deposed = false;
        Throwable failure = null;

        while (true) {
            HeldLock lock = null;
            try {
                Calls.checkInterrupt();
                if (deposed && !candidate.engine().closing()) {
                    Workers.logNow(Level.WARNING, "lost the lock on " + candidate.key() + "; campaigning again",
                            failure);
                    candidate.pause();
                }

                lock = candidate.persist();
                T result = Scopes.run(lock, term);
                if (!toldToStop) {
                    return result;
                }
                failure = null;
            } catch (OutOfMemoryError e) {
                // The campaign outlasts a shortage, unless the leader itself failed while it held the lock.
                if (lock != null && !wasDeposed(lock)) {
                    throw e;
                }
                Shortage.awaitEnd();
                failure = e;
            } catch (Exception e) {
                boolean cancelled = e instanceof InterruptedException && !calledBack;
                boolean lostTerm = lock != null && !cancelled && wasDeposed(lock);
                if (!lostTerm) {
                    throw e;
                }
                failure = e;
            }

            deposed = lock != null;
        }
    }

    private boolean wasDeposed(HeldLock lock) {
        return toldToStop || lock.deposed();
    }

    private T lead(HeldLock lock) throws E, InterruptedException {
        try {
            return leader.lead(lock);
        } finally {
            toldToStop = lock.deposed();

            // The leader may have noticed before its callback ran, whose interrupt must not reach the next wait.
            calledBack = lock.hold.settleCallbacks(Clock.now() + CALLBACK_TIMEOUT);
            if (calledBack) {
                Thread.interrupted();
            }
        }
    }
}
