package io.github.holdfastlock;

/** Decides when a wait without a time limit warns that all its attempts are answered Busy. */
final class BusyStreak {
    private long warnAt = Clock.NEVER;

    /** Records a failed attempt, and reports whether a warning is due. */
    boolean warnsOf(HoldfastException failure, long now) {
        if (!(failure instanceof BusyException)) {
            warnAt = Clock.NEVER;
        } else if (warnAt == Clock.NEVER) {
            warnAt = now + Contender.WARN_AFTER;
        } else if (now >= warnAt) {
            warnAt = now + Contender.WARN_EVERY;
            return true;
        }
        return false;
    }
}
