package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;

/** The session with the leader, and one with each other node, on which that node announces its election (standby). */
final class Sessions {
    private static final long MAX_SPREAD = 2 * SECOND;
    /** For which the spread is not lowered after a session has ended: a restarted node has not seen the fleet yet. */
    private static final long SPREAD_MEMORY = 60 * SECOND;

    /** The links that are past the handshake. */
    final List<Link> open = new ArrayList<>();
    /** The latest session with a leader, even if it has ended. */
    Link latest;
    /** How long the nodes take to announce a leader. It is 0 unless they have hundreds of clients. */
    long spread;
    /** Nothing is dialed before it. */
    long returnAt = Clock.PAST;
    /** Whether a node has accepted a subscription, so that standby sessions are possible. */
    boolean subscribed;

    private final Engine engine;
    private long lostAt = Clock.PAST;
    private long lostNode;

    Sessions(Engine engine) {
        this.engine = engine;
    }

    /** Returns the session in use, even if its ping is overdue, or null. */
    Link leader() {
        return latest != null && latest.promoted && !latest.retired ? latest : null;
    }

    /** Returns the sessions on which an announcement can be expected. */
    List<Link> standbys() {
        return open.stream().filter(link -> !link.promoted && !link.retired && !link.suspect()).toList();
    }

    static Set<InetSocketAddress> routes(List<Link> links) {
        var routes = new HashSet<InetSocketAddress>();
        for (Link link : links) {
            if (!link.retired) {
                routes.addAll(link.routes);
            }
        }
        return routes;
    }

    /** Uses a connection to a leader whose identity was accepted. */
    void adopt(Link link) {
        add(link);
        promote(link);
    }

    /** Makes a connection its node's standby session, or closes it. Reports whether the node now has a session. */
    boolean keep(Link link) {
        boolean eligible = link.error == null && link.subscribed && link.peer.joined()
                && (accepted(link) || !engine.discovery.cluster.joined());
        Link twin = twin(link);
        if (eligible && (twin == null || twin.suspect())) {
            add(link);
            updateRole(link);
            return true;
        }
        if (eligible) {
            twin.routes.addAll(link.routes);
        }
        link.close(new UnavailableException("the session is not needed"));
        return eligible;
    }

    /** Handles a V, or the first M from the leader. */
    void viewed(Link link, Wire.Reply reply) {
        if (!open.contains(link)) {
            return; // the dialer examines its state after the handshake
        }
        updateRole(link);
        if (reply.op() == 'V') {
            boolean announced = link.moved == null && reply.owner() == Wire.STANDBY_OWNER;
            long lowest = announced && link.heardAt - SPREAD_MEMORY > lostAt ? 0 : spread;
            spread = Math.max(lowest, Math.min(link.spread, MAX_SPREAD));
            if (leader() != null && latest.term.before(reply.fields()[0])) {
                latest.ping();
            }
        }
        if (link.moved != null) {
            engine.discovery.redirected(link, reply);
        }
    }

    void closed(Link link) {
        demote(link, link.error);
        if (open.remove(link)) {
            long now = Clock.now();
            if (open.isEmpty() && now - spread < lostAt && link.term.node() != lostNode) { // the whole fleet dials
                returnAt = now + ThreadLocalRandom.current().nextLong(2 * withinSlack(4 * spread) + 1);
            }
            lostAt = now;
            lostNode = link.term.node();
            engine.discovery.search.postponeTurns();
        }
    }

    /** Brings the return forward for a call, because perhaps only this client's connections were reset. */
    void returnWithin(long now, long left) {
        if (returnAt > now + left / 3 * 2) {
            returnAt = now + ThreadLocalRandom.current().nextLong(left / 3 * 2 + 1);
        }
    }

    /** Limits a pause to a third of the shortest time that a lease has left. */
    long withinSlack(long pause) {
        long now = Clock.now();
        return pause == 0 ? 0 : engine.holds.stream().filter(Hold::held)
                .mapToLong(hold -> Math.max(hold.validUntil() - now, 0) / 3).reduce(pause, Math::min);
    }

    /** Returns how long a background renewal waits for a slow leader, or for the announcement of the next one. */
    long renewalPatience(long left) {
        return spread == 0 || standbys().isEmpty() ? 0 : Math.min(2 * spread, left / 3);
    }

    private boolean accepted(Link link) {
        return link.peer.id().equals(engine.discovery.cluster.id());
    }

    private Link twin(Link link) {
        for (Link other : open) {
            if (other.term.node() == link.term.node() && !other.retired) {
                return other;
            }
        }
        return null;
    }

    private void add(Link link) {
        Link twin = twin(link);
        if (twin != null) {
            twin.retire();
        }
        open.add(link);
        spread = Math.max(spread, Math.min(link.spread, MAX_SPREAD));
        link.watcher = new Monitor(engine, link);
        subscribed |= link.subscribed;
        engine.discovery.search.postponeTurns();
    }

    private void updateRole(Link link) {
        if (link.moved != null) {
            demote(link, new UnavailableException("the node no longer leads"));
        } else if (!link.promoted && !link.retired) {
            if (!accepted(link)) { // only a search compares a new identity with the endpoints
                link.retire();
            } else if (leader() == null || latest.suspect() || !latest.term.supersedes(link.term)) {
                promote(link);
            }
        }
    }

    private void promote(Link link) {
        Link old = leader();
        if (old != null && old.subscribed && link.term.supersedes(old.term)) {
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
        open.forEach(each -> each.watcher.wake());
        engine.discovery.found(link);
    }

    private void demote(Link link, HoldfastException why) {
        if (link.promoted) {
            engine.events.post(hooks -> hooks.disconnected(link.address.toString(), why));
            link.promoted = false;
            link.watcher.wake();
        }
    }
}
