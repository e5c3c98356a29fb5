package io.github.holdfastlock;

import java.util.ArrayList;
import java.util.List;

/** The session with the leader, and one with each other node, on which that node announces its election (standby). */
final class Sessions {
    /** The links that are past the handshake. */
    final List<Link> open = new ArrayList<>();
    /** The latest session with a leader, even if it has ended. */
    Link latest;

    private final Engine engine;

    Sessions(Engine engine) {
        this.engine = engine;
    }

    /** Returns the session in use, even if its ping is overdue, or null. */
    Link leader() {
        boolean inUse = latest != null && latest.promoted && !latest.retired;
        return inUse ? latest : null;
    }

    /** Returns the sessions on which an announcement can be expected. */
    List<Link> standbys() {
        return open.stream().filter(each -> !each.promoted && !each.retired && !each.suspect()).toList();
    }

    /** Reports whether a leader was ever reached. */
    boolean reached() {
        return latest != null;
    }

    /** Uses a connection to a leader whose identity was accepted. */
    void adopt(Link link) {
        add(link);
        promote(link);
    }

    /** Makes a connection its node's standby session, or closes it. */
    void keepAsStandby(Link link) {
        boolean ownCluster = link.peer.joined() && !engine.connector.verifier.replaces(link.peer);
        boolean canStandBy = link.error == null && link.subscribed && ownCluster;
        Link existing = withSameNode(link);
        boolean needed = existing == null || existing.suspect();

        if (canStandBy && needed) {
            add(link);
            updateRole(link);
        } else {
            link.close(new UnavailableException("the session is not needed"));
        }
    }

    /** Handles a view, or the first redirect from the leader. */
    void viewed(Link link, Reply reply) {
        if (!open.contains(link)) {
            return; // the dialer examines its state after the handshake
        }

        reportSpread(link);
        updateRole(link);

        // A later epoch suggests that the leader in use has been replaced.
        if (reply instanceof Reply.View view && leader() != null && latest.term.before(view.epoch())) {
            latest.ping();
        }
        if (!link.leads()) {
            engine.connector.redirected(link, reply);
        }
    }

    /** Passes on the voters that the node has listed, once the link is a session with the accepted cluster. */
    void reportMembers(Link link) {
        boolean trusted = open.contains(link) && link.peer.joined() && accepted(link);
        if (trusted && link.members != null) {
            engine.connector.recordMembers(link);
        }
    }

    void closed(Link link, boolean broken) {
        demote(link, link.error);

        boolean wasOpen = open.remove(link);
        if (wasOpen) {
            engine.connector.sessionEnded(link, broken);
        }
    }

    /** Returns how long a background renewal waits for a slow leader, or for the announcement of the next one. */
    long renewalPatience(long left) {
        long spread = engine.connector.finder.spread();
        if (spread == 0 || standbys().isEmpty()) {
            return 0;
        }
        return Math.min(2 * spread, left / 3);
    }

    private boolean accepted(Link link) {
        return link.peer.id().equals(engine.connector.verifier.cluster.id());
    }

    /** Returns the session that is kept with the same node, or null. */
    private Link withSameNode(Link link) {
        for (Link other : open) {
            if (other.term.node() == link.term.node() && !other.retired) {
                return other;
            }
        }
        return null;
    }

    private void add(Link link) {
        Link existing = withSameNode(link);
        if (existing != null) {
            existing.retire();
        }

        open.add(link);
        link.watcher = new Monitor(engine, link);
        reportSpread(link);
        reportMembers(link);
    }

    private void reportSpread(Link link) {
        if (link.subscribed && link.leads()) {
            engine.connector.finder.leaderView(link.spread);
        }
    }

    private void updateRole(Link link) {
        if (!link.leads()) {
            demote(link, new UnavailableException("the node no longer leads"));
            return;
        }
        if (link.promoted || link.retired) {
            return;
        }
        if (!accepted(link)) { // only a search compares a new identity with the endpoints
            link.retire();
            return;
        }

        // A deposed leader may not have noticed yet, so its claim does not displace a later one that responds.
        Link current = leader();
        boolean superseded = current != null && !current.suspect() && current.term.supersedes(link.term);
        if (!superseded) {
            promote(link);
        }
    }

    private void promote(Link link) {
        Link old = leader();
        boolean oldStandsBy = old != null && old.subscribed && link.term.supersedes(old.term);
        if (oldStandsBy) {
            demote(old, new UnavailableException("another node has become the leader"));
            if (old.hasCalls()) {
                old.ping(); // the node redirects them, or the session is closed once the ping is overdue
            }
        } else if (old != null) {
            old.retire();
        }

        latest = link;
        engine.events.post(hooks -> hooks.connected(link.address.toString()));
        link.promoted = true;
        link.served = false;

        open.forEach(each -> each.watcher.wake());
        engine.connector.promoted(link);
    }

    private void demote(Link link, HoldfastException why) {
        if (link.promoted) {
            engine.events.post(hooks -> hooks.disconnected(link.address.toString(), why));
            link.promoted = false;
            link.watcher.wake();
        }
    }
}
