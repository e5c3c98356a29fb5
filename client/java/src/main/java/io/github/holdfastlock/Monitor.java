package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;

/**
 * Detects an unresponsive node, and closes a draining session after its last reply. A silent session is first pinged,
 * then suspected, and at last closed (unresponsive).
 */
final class Monitor extends Task {
    /** How long a session with unanswered requests may be silent before it is pinged. */
    private static final long PING_AFTER = 250 * MILLI;
    /** Applies while the calls only wait for keys, and a standby session would announce a leader (idle-waiter). */
    private static final long IDLE_PING_AFTER = 6000 * MILLI;
    /** For a pong, if another address leads and either node is too old to identify itself. */
    private static final long REPLACED_TIMEOUT = 1250 * MILLI;
    /** How long a ping may stay unanswered in any case. */
    private static final long DEAD_TIMEOUT = Engine.TRANSPORT_TIMEOUT;
    /** How often a suspected session is examined. */
    private static final long POLL = 50 * MILLI;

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

        // A call that waits for a session may now be able to use this one, or have to look for another.
        boolean usable = link.promoted && !link.suspect();
        if (link.retired || !link.pingUnanswered() || usable != wasUsable) {
            engine.wakeWaiters();
        }
        wasUsable = usable;

        long now = Clock.now();
        if (link.error != null) {
            sleepUntil(NEVER);
        } else if (link.pending.isEmpty()) { // a new request does not wake this task, which keeps requests cheap
            sleepUntil(link.promoted ? now + PING_AFTER : NEVER);
        } else if (!link.pingUnanswered()) {
            pingIfSilent(now);
        } else if (!link.suspect()) {
            sleepUntil(link.overdueAt());
        } else {
            handleOverduePing(now);
        }
    }

    private void pingIfSilent(long now) {
        long silenceStart = Math.max(link.heardAt, link.busySince);
        long dueAt = silenceStart + allowedSilence();
        if (now >= dueAt) {
            link.ping();
        }

        sleepUntil(Math.min(dueAt, now + PING_AFTER)); // a new request may shorten the allowed silence
    }

    private void handleOverduePing(long now) {
        Link leader = sessions.leader();
        boolean leaderIsSilent = leader != null && now >= leader.heardAt + PING_AFTER;

        if (timedOut(closeAt())) {
            link.close(new UnavailableException(link.address + " does not respond"));
        } else if (engine.needsLeader()) {
            boolean prompt = link.hasCallsSince(now - Connector.RECENT_CALL);
            engine.connector.beginSearch(prompt, NEVER);
        } else if (link.hasCalls() && leaderIsSilent) {
            leader.ping(); // that session keeps the search from running, and may be idle
        }

        sleepUntil(now + POLL);
    }

    /** Calls that can wait allow a longer silence, because the pings of a whole fleet would take the nodes' CPU. */
    private long allowedSilence() {
        if (link != sessions.leader() || !link.onlyWaits()) {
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
        long deadAt = link.pingedAt + DEAD_TIMEOUT;
        Link leader = sessions.leader();
        boolean idleStandby = !link.promoted && !link.hasCalls(); // no call would gain from an early close
        if (idleStandby || leader == null) {
            return deadAt;
        }

        boolean bothIdentified = leader.term.known() && link.term.known();
        if (bothIdentified) {
            return leader.term.supersedes(link.term) ? link.overdueAt() : deadAt;
        }

        boolean replaced = !leader.address.equals(link.address);
        return replaced ? link.pingedAt + REPLACED_TIMEOUT : deadAt;
    }
}
