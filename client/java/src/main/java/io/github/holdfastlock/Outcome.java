package io.github.holdfastlock;

/** How the job under a grant has ended, as its release reports it (PROTOCOL.md, section 21). */
enum Outcome {
    /** The release reports nothing: the lock is no job's, or its function has released it while it still ran. */
    UNKNOWN(0),
    SUCCEEDED(1),
    FAILED(2),
    STOPPED(3),
    OVERRAN(4),
    LOST(5),
    NOT_STARTED(7);

    final int code;

    Outcome(int code) {
        this.code = code;
    }

    /** Returns the outcome of a grant under which no function has run. */
    static Outcome ofUnused(LockOptions options) {
        return options.isJob() ? NOT_STARTED : UNKNOWN;
    }

    /** Returns the outcome of a function that has just ended. One that was told to stop may be half done. */
    static Outcome ofWork(HeldLock lock, boolean cancelled, boolean failed) {
        if (lock.hold.reachedMaximum()) {
            return OVERRAN;
        }
        if (lock.deposed()) {
            return LOST;
        }
        if (cancelled) {
            return STOPPED;
        }
        return failed ? FAILED : SUCCEEDED;
    }
}
