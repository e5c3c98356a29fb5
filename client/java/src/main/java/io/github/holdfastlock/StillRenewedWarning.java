package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;

/** Reports work that keeps its keys although it was told to stop, at doubling intervals (warn-after-loss). */
final class StillRenewedWarning extends Task {
    private static final long MAX_INTERVAL = 300 * SECOND;

    private final Hold hold;
    private final long lostAt = Clock.now();
    private long interval;
    private long dueAt;

    StillRenewedWarning(Hold hold) {
        super(hold.engine);
        this.hold = hold;
        interval = hold.options.leaseSeconds() * SECOND;
        dueAt = lostAt + interval;
    }

    @Override
    void step() {
        if (!hold.renewedForWork()) {
            sleepUntil(NEVER);
            return;
        }

        long now = Clock.now();
        if (now >= dueAt) {
            engine.workers.log(Level.WARNING, "the lock on " + hold + " is still renewed " + (now - lostAt) / SECOND
                    + " s after its loss because its work has not ended, which keeps other holders out; make the work"
                    + " return when isExpiring() is true, or stop this process; after `holdfast break KEY`, the next"
                    + " holder would run beside the work");
            interval = Math.min(2 * interval, MAX_INTERVAL);
            dueAt = now + interval;
        }
        sleepUntil(dueAt);
    }
}
