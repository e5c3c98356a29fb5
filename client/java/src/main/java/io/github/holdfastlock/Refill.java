package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.Set;

/** Dials the endpoints that have no session (refill). It yields to a search, and to those of the rest of the fleet. */
final class Refill extends Task {
    /** For a node that gave no session, and for the addresses of a host name. */
    static final long RECHECK_AFTER = 30 * SECOND;

    private final Collection<Dialer> dialers;
    private long dueAt = NEVER;

    Refill(Engine engine, Collection<Dialer> dialers) {
        super(engine);
        this.dialers = dialers;
    }

    static long pause(long spread) {
        return 2 * SECOND + 12 * spread;
    }

    @Override
    void step() {
        long now = Clock.now();
        long pause = pause(engine.sessions.spread);
        Search search = engine.discovery.search;
        if (now >= dueAt && !engine.closing() && !search.running() && !engine.sessions.renewalWillSearch()
                && now - engine.sessions.promotedAt >= pause / 2) {
            Set<InetSocketAddress> covered = Sessions.routes(engine.sessions.open);
            for (Dialer dialer : dialers) {
                boolean complete = !dialer.routes.isEmpty() && covered.containsAll(dialer.routes);
                boolean due = now >= dialer.refillAt && (!complete || now - dialer.dialedAt > RECHECK_AFTER);
                if (due && dialer.configured && !dialer.dialing()) {
                    dialer.start(covered);
                }
            }
        }
        if (now >= dueAt || dueAt == NEVER) {
            dueAt = now + Clock.around(pause);
        }
        sleepUntil(dueAt);
    }
}
