package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;

/** Detects an unresponsive node, and closes a retired session after its last reply. */
final class Monitor extends Task {
    private static final long PING_AFTER = 250 * MILLI;
    /** Applies while the calls only wait for keys, and a standby session would announce a leader (idle-waiter). */
    private static final long IDLE_PING_AFTER = 6000 * MILLI;
    /** For a pong, if another address leads and either node is too old to identify itself. */
    private static final long REPLACED_TIMEOUT = 1250 * MILLI;

    private final Link link;
    private final Sessions sessions = engine.sessions;
    private boolean wasUsable;

    Monitor(Engine engine, Link link) {
        super(engine);
        this.link = link;
    }

    @Override
    void step() {
        if (link.retired && link.pending.isEmpty()) {
            link.close(new UnavailableException("the session is no longer needed"));
        }
        boolean usable = link.promoted && !link.suspect();
        if (link.retired || link.pingedAt == NEVER || usable != wasUsable) {
            engine.wakeWaiters();
        }
        wasUsable = usable;
        long now = Clock.now();
        if (link.error != null) {
            sleepUntil(NEVER);
        } else if (link.pending.isEmpty()) { // a new request does not wake this task, which keeps requests cheap
            sleepUntil(link.promoted ? now + PING_AFTER : NEVER);
        } else if (link.pingedAt == NEVER) {
            long pingAt = Math.max(link.heardAt, link.busySince) + allowedSilence();
            if (now >= pingAt) {
                link.ping();
            }
            sleepUntil(Math.min(pingAt, now + PING_AFTER));
        } else if (!link.suspect()) {
            sleepUntil(link.overdueAt());
        } else {
            if (timedOut(closeAt())) {
                link.close(new UnavailableException(link.address + " does not respond"));
            } else if (engine.needsLeader()) {
                engine.connector.beginSearch(link.hasCallsSince(now - Connector.RECENT_CALL), NEVER);
            } else if (link.hasCalls() && sessions.leader() != null && now >= sessions.latest.heardAt + PING_AFTER) {
                sessions.latest.ping(); // that session keeps the search from running, and may be idle
            }
            sleepUntil(now + 50 * MILLI);
        }
    }

    private long allowedSilence() {
        if (link != sessions.leader() || !link.onlyWaits()) {
            return PING_AFTER;
        }
        return sessions.standbys().isEmpty() ? PING_AFTER + 2 * engine.connector.finder.spread() : IDLE_PING_AFTER;
    }

    /** Returns when to give up the silent session. That is early only if another node leads (evidence). */
    private long closeAt() {
        if (!link.promoted && !link.hasCalls()) {
            return link.pingedAt + Engine.TRANSPORT_TIMEOUT;
        }
        Link leader = sessions.leader();
        if (leader != null && leader.term.known() && link.term.known()) {
            if (leader.term.supersedes(link.term)) {
                return link.overdueAt();
            }
        } else if (leader != null && !leader.address.equals(link.address)) {
            return link.pingedAt + REPLACED_TIMEOUT;
        }
        return link.pingedAt + Engine.TRANSPORT_TIMEOUT;
    }
}
