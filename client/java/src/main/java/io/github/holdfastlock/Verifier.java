package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;

import java.util.Collection;
import java.util.List;

/** Checks that a node belongs to the right cluster (PROTOCOL.md, section 20). */
final class Verifier {
    /** For the other endpoints to present their ID before the first one is accepted. */
    private static final long AGREEMENT_TIMEOUT = 200 * MILLI;

    /** The latest cluster with an ID. */
    Identity cluster = Identity.NONE;

    private final Engine engine;
    private final Collection<Dialer> dialers;

    /** The cluster of the node that redirected to a name. */
    static final class Referral {
        Identity cluster = Identity.NONE;
    }

    Verifier(Engine engine, Collection<Dialer> dialers) {
        this.engine = engine;
        this.dialers = dialers;
    }

    /** Returns the cluster that a node at the dialer's address must belong to, or NONE if any will do. */
    private Identity expectationFor(Dialer dialer) {
        if (dialer.address.endpoint) {
            return Identity.NONE;
        }
        if (dialer.address.target.former()) {
            return cluster;
        }

        Identity referrer = dialer.referral.cluster;
        return cluster.hasId() && !referrer.hasId() ? cluster : referrer;
    }

    /** Throws unless a node at the dialer's address may present the identity (redirect-identity, cluster-name). */
    void check(Dialer dialer, Identity peer) {
        Identity expected = expectationFor(dialer);
        boolean sameName = peer.name().equals(expected.name());
        boolean mayBeJoining = expected.hasId() && !peer.hasId() && sameName;
        if (mayBeJoining) {
            throw new UnavailableException("the node has not joined a cluster yet");
        }

        // The name decides only if the referring node had no ID yet.
        boolean wrongId = expected.hasId() && !peer.id().equals(expected.id());
        boolean wrongName = !expected.hasId() && expected.presented() && !sameName;
        if (wrongId || wrongName) {
            throw new WrongClusterException("the node belongs to " + peer + ", but a node of " + expected
                    + " redirected there; check --advertise-client-addr on each node");
        }

        String name = engine.config.clusterName();
        if (!name.isEmpty() && !peer.name().equals(name)) {
            throw new WrongClusterException(
                    "the node belongs to " + peer + ", not to cluster " + Text.quote(name) + "; check the endpoints");
        }
    }

    /** Returns until when a leader must wait for the other endpoints to present their identity (mixed-endpoints). */
    long admitAt(Identity peer, long answeredAt) {
        if (!isNew(peer) || !hasUntriedEndpoint()) {
            return PAST;
        }

        // A change of cluster can end every lock, so each endpoint then gets its longest backoff and an attempt.
        long fullAttempt = Finder.INTERVAL + engine.config.connectTimeout();
        return answeredAt + (replaces(peer) ? fullAttempt : AGREEMENT_TIMEOUT);
    }

    private boolean hasUntriedEndpoint() {
        return dialers.stream().anyMatch(dialer -> dialer.address.endpoint && !dialer.tried);
    }

    /** Reports whether the peer has another ID than the one that was accepted before. */
    boolean replaces(Identity peer) {
        return cluster.hasId() && isNew(peer);
    }

    private boolean isNew(Identity peer) {
        return peer.hasId() && !peer.id().equals(cluster.id());
    }

    /** Accepts a leader's identity, or throws if the endpoints disagree with it. */
    void admit(Session session) {
        Identity peer = session.peer;
        if (!isNew(peer)) {
            return;
        }

        for (Session standby : engine.sessions.standbys()) {
            if (!standby.peer.id().equals(peer.id())) { // its address may lead to the new cluster by now
                standby.drain();
            }
        }
        checkAgreement(peer);

        if (cluster.hasId()) {
            String reason = "the endpoints belong to " + peer + ", which has replaced " + cluster;
            boolean renamed = !peer.name().equals(cluster.name());
            engine.replaceCluster(session, reason, renamed);
        }
        cluster = peer;
    }

    private void checkAgreement(Identity peer) {
        List<Dialer> identified = dialers.stream().filter(dialer -> dialer.seen.hasId()).toList();
        for (Dialer other : identified) {
            if (!other.seen.id().equals(peer.id())) {
                throw new WrongClusterException("the node belongs to " + peer + ", but " + other.name
                        + " belongs to " + other.seen + "; list the nodes of one cluster only");
            }
        }

        // Only an endpoint can move the client to another cluster.
        if (cluster.hasId() && identified.isEmpty()) {
            throw new WrongClusterException(
                    "the node belongs to " + peer + ", but the endpoints belonged to " + cluster);
        }
    }
}
