package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;

import java.lang.System.Logger.Level;
import java.util.Collections;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** Finds the leader, and checks that it belongs to the right cluster (PROTOCOL.md, section 20). */
final class Discovery {
    /** For the other endpoints to present their ID before the first one is accepted. */
    private static final long AGREEMENT_TIMEOUT = 200 * MILLI;
    private static final int MAX_HINTS = 8;

    /** The latest cluster with an ID. */
    Identity cluster = Identity.NONE;
    final Search search;

    private final Engine engine;
    private final Map<Endpoint, Dialer> dialers = new LinkedHashMap<>();

    Discovery(Engine engine) {
        this.engine = engine;
        search = new Search(engine, dialers.values());
        for (Endpoint endpoint : engine.config.endpoints()) {
            dialers.put(endpoint, new Dialer(engine, endpoint, true));
        }
    }

    /** Reports whether a leader was ever reached. */
    boolean reached() {
        return engine.sessions.latest != null;
    }

    void wakeAll() {
        dialers.values().forEach(Task::wake);
    }

    /** Explains why there is no leader. */
    HoldfastException failure() {
        List<Dialer> failed = dialers.values().stream().filter(dialer -> dialer.error != null).toList();
        String detail = failed.isEmpty() ? "no answer from " + dialers.keySet()
                : failed.stream().map(d -> d.address + ": " + d.error.getMessage()).collect(Collectors.joining("; "));
        if (failed.stream().anyMatch(dialer -> dialer.error instanceof WrongClusterException)) {
            return new WrongClusterException(detail);
        }
        for (Dialer dialer : failed) {
            if (dialer.error instanceof UnsupportedException) {
                return new UnsupportedException(detail);
            }
            if (dialer.error instanceof RefusedException refusal && hopeless()) {
                return new RefusedException(detail, refusal.code());
            }
        }
        return new UnavailableException("no leader reachable: " + detail);
    }

    /** Reports whether every address has failed in a way that waiting does not cure. */
    boolean hopeless() {
        return dialers.values().stream().allMatch(Dialer::rejected);
    }

    /** Reports whether an overloaded node is shedding this client's handshakes. */
    boolean shed() {
        return dialers.values().stream().anyMatch(dialer -> dialer.shed);
    }

    /** Handles an M, or a V from a node that does not lead, on an open session. */
    void redirected(Link link, Wire.Reply reply) {
        if (reply.op() == 'V' && reply.owner() == Wire.STANDBY_OWNER) {
            search.announced = reply.fields()[0];
        }
        Dialer source = dialers.get(link.address);
        if (source != null) {
            source.report(link.peer);
            source.error = notLeader(link);
            if (reply.op() == 'M') {
                source.backOff();
            }
        }
        follow(link);
    }

    static UnavailableException notLeader(Link link) {
        return new UnavailableException(
                link.moved.isEmpty() ? "knows no leader" : "not the leader, which is " + Text.quote(link.moved));
    }

    void follow(Link link) {
        Dialer target = link.moved.isEmpty() ? null : learn(link);
        boolean news = search.noteLeader(target);
        if (target != null && !target.address.equals(link.address)
                && (news || !target.overloaded && engine.sessions.spread == 0)) {
            target.shortenBackoff();
        }
    }

    /** Returns the dialer of the address in a redirect, or null, and records what to expect there. */
    private Dialer learn(Link link) {
        Endpoint address;
        try {
            address = Endpoint.parse(link.moved);
        } catch (IllegalArgumentException e) {
            engine.workers.log(Level.WARNING, link.address + " sent an invalid redirect: " + e.getMessage());
            return null;
        }
        Dialer source = dialers.get(link.address);
        Dialer target = dialers.get(address);
        if (target == null) {
            List<Dialer> hints = dialers.values().stream().filter(dialer -> !dialer.configured).toList();
            if (hints.size() >= MAX_HINTS) {
                dialers.values().remove(Collections.max(hints, Comparator.comparingInt(dialer -> dialer.failures)));
            }
            target = new Dialer(engine, address, false);
            dialers.put(address, target);
        } else if (target == source) {
            return target;
        }
        if (link.peer.version2()) {
            target.referred(link.peer, link.peer.oldest() == 1);
        } else {
            target.referred(source == null || source.configured ? Identity.NONE : source.referrer,
                    engine.config.clusterName().isEmpty());
        }
        return target;
    }

    /** Returns until when a leader must wait for the other endpoints to present their identity (mixed-endpoints). */
    long admitAt(Identity peer, long answeredAt) {
        if (!isNew(peer) && !isDowngrade(peer) || dialers.values().stream().allMatch(d -> !d.configured || d.tried)) {
            return PAST;
        }
        long fullAttempt = Dialer.MAX_BACKOFF + engine.config.connectTimeout();
        return answeredAt + (isNew(peer) && cluster.joined() ? fullAttempt : AGREEMENT_TIMEOUT);
    }

    private boolean isNew(Identity peer) {
        return peer.joined() && !peer.id().equals(cluster.id());
    }

    private boolean isDowngrade(Identity peer) {
        return !peer.version2() && reached() && engine.sessions.latest.peer.oldest() > 1;
    }

    /** Makes the link the session in use, or throws if the endpoints disagree with its identity. */
    void admit(Link link) {
        Identity peer = link.peer;
        List<Dialer> seen = dialers.values().stream().filter(dialer -> dialer.seen.joined()).toList();
        if (isDowngrade(peer) && !seen.isEmpty() && seen.stream().allMatch(dialer -> dialer.seen.oldest() > 1)) {
            throw new WrongClusterException(
                    "the node has only protocol version 1, but " + seen.get(0).seen + " has no such member");
        }
        if (isNew(peer)) {
            for (Link standby : engine.sessions.standbys()) {
                if (!standby.peer.id().equals(peer.id())) { // its address may lead to the new cluster by now
                    standby.retire();
                }
            }
            for (Dialer other : seen) {
                if (!other.seen.id().equals(peer.id())) {
                    throw new WrongClusterException("the node belongs to " + peer + ", but " + other.address
                            + " belongs to " + other.seen + "; list the nodes of one cluster only");
                }
            }
            if (cluster.joined() && seen.isEmpty()) {
                throw new WrongClusterException(
                        "the node belongs to " + peer + ", but the endpoints belonged to " + cluster);
            }
            if (cluster.joined()) {
                engine.replaceCluster(link, "the endpoints belong to " + peer + ", which has replaced " + cluster,
                        !peer.name().equals(cluster.name()));
            }
            cluster = peer;
        }
        engine.sessions.adopt(link);
    }

    /** Forgets the failures of this search, so that they do not slow down the next one. */
    void found(Link leader) {
        for (Dialer dialer : dialers.values()) {
            dialer.failures = 0;
            dialer.overloaded = false;
            dialer.shortenBackoff();
            dialer.allowVersion1 &= leader.peer.oldest() < 2; // any upgrade is over
        }
        search.postponeTurns();
    }
}
