package io.github.holdfastlock;

import java.time.Duration;

/**
 * Callbacks for metrics and traces. Override those that you need; their exceptions are logged.
 *
 * <p>All but {@link #done} run on a worker thread, one at a time and in the order of their events. One that blocks
 * delays only later hooks, of which 65,536 are kept. To stop work, use {@link HeldLock#onExpiring}.
 *
 * <p>A hook may log the state of a lock. Its own calls do not tell the program of a loss, so the renewals of a lost
 * lock go on, unless the hook has acquired that lock itself.
 */
public interface Hooks {
    /**
     * Reports the end of a call, once for each of its keys. It runs on the thread of a blocking call, where it sees the
     * current trace span, and on a worker for a future. An acquire that fails at one of several keys is reported for
     * that key alone.
     *
     * @param operation "acquire", "release", "renew" or "holders"
     * @param error null after a success
     */
    default void done(String operation, String key, Duration took, Throwable error) { }

    /** Reports that a renewal is overdue or has failed. The lock is still held. */
    default void jeopardy(HeldLock lock, HoldfastException why) { }

    /** Reports that a lock in jeopardy has been renewed. */
    default void safe(HeldLock lock) { }

    /** Reports that a lock has ended before its release, also if only the release reveals that. */
    default void lost(HeldLock lock, LockLostException why) { }

    /** Reports the start of a session with the leader. */
    default void connected(String address) { }

    /** Reports the end of such a session. */
    default void disconnected(String address, HoldfastException why) { }
}
