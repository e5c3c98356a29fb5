package io.github.holdfastlock;

import java.util.ArrayList;
import java.util.List;

/** The session with the leader, and one with each other node, on which that node announces its election (standby). */
final class Sessions {
    /** The connections that are past the handshake. */
    final List<Session> open = new ArrayList<>();
    /** The latest session with a leader, even if it has ended. */
    Session latest;

    private final Engine engine;

    Sessions(Engine engine) {
        this.engine = engine;
    }

    /** Returns the session in use, even if its ping is overdue, or null. */
    Session leader() {
        boolean inUse = latest != null && latest.promoted && !latest.draining;
        return inUse ? latest : null;
    }

    /** Returns the sessions on which an announcement can be expected. */
    List<Session> standbys() {
        return open.stream().filter(each -> !each.promoted && !each.draining && !each.suspected()).toList();
    }

    /** Reports whether a leader was ever reached. */
    boolean reached() {
        return latest != null;
    }

    /** Uses a connection to a leader whose identity was accepted. */
    void adopt(Session session) {
        add(session);
        promote(session);
    }

    /** Makes a connection its node's standby session, or closes it. */
    void keepAsStandby(Session session) {
        boolean ownCluster = session.peer.hasId() && !engine.connector.verifier.replaces(session.peer);
        boolean canStandBy = session.error == null && session.subscribed && ownCluster;
        Session existing = withSameNode(session);
        boolean needed = existing == null || existing.suspected();

        if (canStandBy && needed) {
            add(session);
            updateRole(session);
        } else {
            session.close(new UnavailableException("the session is not needed"));
        }
    }

    /** Handles a view, or the first redirect from the leader. */
    void receiveLeadership(Session session, Reply reply) {
        if (!open.contains(session)) {
            return; // the dialer examines its state after the handshake
        }

        reportSpread(session);
        updateRole(session);

        // A later epoch suggests that the leader in use has been replaced.
        if (reply instanceof Reply.View view && leader() != null && latest.term.before(view.epoch())) {
            latest.ping();
        }
        if (!session.leads()) {
            engine.connector.redirected(session, reply);
        }
    }

    /** Passes on the voters that the node has listed, once its handshake has shown the accepted cluster. */
    void reportMembers(Session session) {
        boolean trusted = open.contains(session) && accepted(session);
        if (trusted && session.members != null) {
            engine.connector.recordMembers(session);
        }
    }

    void closed(Session session, boolean broken) {
        demote(session, session.error);

        boolean wasOpen = open.remove(session);
        if (wasOpen) {
            engine.connector.sessionEnded(session, broken);
        }
    }

    /** Returns how long a background renewal waits for a slow leader, or for the announcement of the next one. */
    long toleratedDelay(long left) {
        long spread = engine.connector.finder.spread();
        if (spread == 0 || standbys().isEmpty()) {
            return 0;
        }
        return Math.min(2 * spread, left / 3);
    }

    private boolean accepted(Session session) {
        return session.peer.id().equals(engine.connector.verifier.cluster.id());
    }

    /** Returns the session that is kept with the same node, or null. */
    private Session withSameNode(Session session) {
        for (Session other : open) {
            if (other.term.node() == session.term.node() && !other.draining) {
                return other;
            }
        }
        return null;
    }

    private void add(Session session) {
        Session existing = withSameNode(session);
        if (existing != null) {
            existing.drain();
        }

        open.add(session);
        session.watcher = new HealthCheck(engine, session);
        reportSpread(session);
        reportMembers(session);
    }

    private void reportSpread(Session session) {
        if (session.subscribed && session.leads()) {
            engine.connector.finder.leaderView(session.spread);
        }
    }

    private void updateRole(Session session) {
        if (!session.leads()) {
            demote(session, new UnavailableException("the node no longer leads"));
            return;
        }
        if (session.promoted || session.draining) {
            return;
        }
        if (!accepted(session)) { // only a search compares a new identity with the endpoints
            session.drain();
            return;
        }

        // A deposed leader may not have noticed yet, so its claim does not displace a later one that responds.
        Session current = leader();
        boolean superseded = current != null && !current.suspected() && current.term.supersedes(session.term);
        if (!superseded) {
            promote(session);
        }
    }

    private void promote(Session session) {
        Session old = leader();
        boolean oldStandsBy = old != null && old.subscribed && session.term.supersedes(old.term);
        if (oldStandsBy) {
            demote(old, new UnavailableException("another node has become the leader"));
            if (old.hasCalls()) {
                old.ping(); // the node redirects them, or the session is closed once the ping is overdue
            }
        } else if (old != null) {
            old.drain();
        }

        latest = session;
        engine.events.post(hooks -> hooks.connected(session.address.toString()));
        session.promoted = true;
        session.served = false;

        open.forEach(each -> each.watcher.wake());
        engine.connector.promoted();
    }

    private void demote(Session session, HoldfastException why) {
        if (session.promoted) {
            engine.events.post(hooks -> hooks.disconnected(session.address.toString(), why));
            session.promoted = false;
            session.watcher.wake();
        }
    }
}
