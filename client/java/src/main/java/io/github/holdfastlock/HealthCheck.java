package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;

/**
 * Detects an unresponsive node, and closes a draining session after its last reply. A silent session is first pinged,
 * then suspected, and at last closed (unresponsive).
 */
final class HealthCheck extends Task {
    /** How long a session with unanswered requests may be silent before it is pinged. */
    private static final long PING_AFTER = 250 * MILLI;
    /** Applies while the calls only wait for keys, and a standby session would announce a leader (idle-waiter). */
    private static final long IDLE_PING_AFTER = 6000 * MILLI;
    /** How long a ping may stay unanswered in any case. */
    private static final long DEAD_TIMEOUT = Engine.TRANSPORT_TIMEOUT;
    /** How often a suspected session is examined. */
    private static final long POLL = 50 * MILLI;

    private final Session session;
    private final Sessions sessions = engine.sessions;
    private boolean wasUsable;

    HealthCheck(Engine engine, Session session) {
        super(engine);
        this.session = session;
    }

    @Override
    void step() {
        if (session.draining && session.pending.isEmpty()) {
            session.close(new UnavailableException("the session is no longer needed"));
        }

        // A call that waits for a session may now be able to use this one, or have to look for another.
        boolean usable = session.promoted && !session.suspected();
        if (session.draining || !session.pingUnanswered() || usable != wasUsable) {
            engine.wakeWaiters();
        }
        wasUsable = usable;

        long now = Clock.now();
        if (session.error != null) {
            sleepUntil(NEVER);
        } else if (session.pending.isEmpty()) { // a new request does not wake this task, which keeps requests cheap
            sleepUntil(session.promoted ? now + PING_AFTER : NEVER);
        } else if (!session.pingUnanswered()) {
            pingIfSilent(now);
        } else if (!session.suspected()) {
            sleepUntil(session.overdueAt());
        } else {
            handleOverduePing(now);
        }
    }

    private void pingIfSilent(long now) {
        long silenceStart = Math.max(session.lastRead, session.busySince);
        long dueAt = silenceStart + allowedSilence();
        if (now >= dueAt) {
            session.ping();
        }

        sleepUntil(Math.min(dueAt, now + PING_AFTER)); // a new request may shorten the allowed silence
    }

    private void handleOverduePing(long now) {
        Session leader = sessions.leader();
        boolean leaderIsSilent = leader != null && now >= leader.lastRead + PING_AFTER;

        if (timedOut(closeAt())) {
            session.close(new UnavailableException(session.address + " does not respond"));
        } else if (engine.needsLeader()) {
            boolean prompt = session.hasCallsSince(now - Connector.RECENT_CALL);
            engine.connector.beginSearch(prompt, NEVER);
        } else if (session.hasCalls() && leaderIsSilent) {
            leader.ping(); // that session keeps the search from running, and may be idle
        }

        sleepUntil(now + POLL);
    }

    /** Calls that can wait allow a longer silence, because the pings of a whole fleet would take the nodes' CPU. */
    private long allowedSilence() {
        if (session != sessions.leader() || !session.onlyWaiting()) {
            return PING_AFTER;
        }

        boolean hasStandby = !sessions.standbys().isEmpty();
        return hasStandby ? IDLE_PING_AFTER : PING_AFTER + 2 * engine.connector.finder.spread();
    }

    /**
     * Returns when to give up the silent session. Its acquires then become indeterminate, so that is early only if
     * another node leads (evidence).
     */
    private long closeAt() {
        long deadAt = session.pingAt + DEAD_TIMEOUT;
        Session leader = sessions.leader();
        boolean idleStandby = !session.promoted && !session.hasCalls(); // no call would gain from an early close
        if (idleStandby || leader == null) {
            return deadAt;
        }

        return leader.term.supersedes(session.term) ? session.overdueAt() : deadAt;
    }
}
