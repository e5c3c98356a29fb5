package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;

/**
 * Warns of a skipped call of once that is probably the schedule's next tick (once-next-tick). With a period as long as
 * the job's interval, every second run is skipped, and no call fails. One instance serves all jobs of a client.
 */
final class NextTickWarning {
    /** A program that calls a job many times in each period meets the condition too, and must not fill its log. */
    private static final long INTERVAL = 60 * SECOND;

    private long quietUntil = PAST;

    /** Logs on the caller's thread, because the program may exit after the skip, before a worker has run. */
    void warnIfDue(Key key, long periodMillis, long calledAt, Skip skip) {
        // The gap lies between the beginnings of the two calls, so the wait of a machine of the same tick does not
        // count. If the leader does not know when the completed call began, callMillis is 0, and the gap not positive.
        long callAge = skip.receivedAt() - calledAt;
        long gap = (skip.reply().callMillis() * MILLI - callAge) / SECOND * SECOND;
        boolean isNextTick = gap >= periodMillis * MILLI * 9 / 10;
        if (!isNextTick) {
            return;
        }

        synchronized (this) {
            if (skip.receivedAt() < quietUntil) {
                return;
            }
            quietUntil = skip.receivedAt() + INTERVAL;
        }

        // A success during the wait covers this call, however short the period is.
        String advice = skip.reply().ageMillis() * MILLI < callAge
                ? "and succeeded only while this one waited"
                : "so if this is the next scheduled run, lower the period below the interval minus the job's duration";
        Workers.logNow(Level.WARNING, "skipped the job " + key + ", because another run has completed it; that run"
                + " was due " + Text.duration(gap) + " earlier, " + advice, null);
    }
}
