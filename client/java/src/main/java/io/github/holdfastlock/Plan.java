package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;

import java.util.ArrayList;
import java.util.List;

/** What the client must do now to find the leader, as the {@link Finder} has decided. */
final class Plan {
    /** Start a handshake with each, and call dialEnded after it. */
    final List<Target> dial = new ArrayList<>();
    /** Send a probe on the sessions at these positions. */
    final List<Integer> probe = new ArrayList<>();
    /** Look up each, and call resolved or notFound. */
    final List<Endpoint> resolve = new ArrayList<>();
    /** Ask for the next plan then, or after the next event. */
    long wakeAt = NEVER;

    /** Reports whether the time has come, and otherwise asks to be woken then. */
    boolean isDue(long at, long now) {
        if (at > now) {
            wakeAt = Math.min(wakeAt, at);
        }
        return at <= now;
    }
}
