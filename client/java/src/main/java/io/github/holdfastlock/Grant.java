package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

/** One granted key, and the client's view of its lease (PROTOCOL.md, section 9). */
final class Grant {
    final Key key;
    final long token;
    final int slot;
    /** See {@link Engine#generation}. */
    final int generation;

    // The lease.
    volatile long validUntil = PAST;
    long renewedAt = PAST;

    /** Null until the grant belongs to a hold. */
    Renewer renewer;
    /** What its release reports. */
    volatile Outcome outcome = Outcome.UNKNOWN;
    /** The first attempt to release it, or null. */
    Call release;

    Grant(Key key, long token, int slot, int generation) {
        this.key = key;
        this.token = token;
        this.slot = slot;
        this.generation = generation;
    }

    /**
     * Records a lease that started no earlier than the given time. The client relies on nine tenths of it: a time
     * daemon may slow System.nanoTime by a twelfth, Java has no clock to detect that, and timers fire late.
     */
    void leased(long from, long seconds) {
        renewedAt = from;
        validUntil = Math.max(validUntil, from + seconds * SECOND / 10 * 9);
    }
}
