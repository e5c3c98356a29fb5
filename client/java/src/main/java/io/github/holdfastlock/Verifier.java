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

    /** The cluster of the node that redirected to a name, and whether it may have members with only version 1. */
    static final class Referral {
        Identity cluster = Identity.NONE;
        boolean allowVersion1;
    }

    Verifier(Engine engine, Collection<Dialer> dialers) {
        this.engine = engine;
        this.dialers = dialers;
    }

    /** Records what to expect of a name that the peer has given. Its source is null if that has been evicted. */
    void refer(Referral referral, Dialer source, Identity peer) {
        if (peer.version2()) {
            referral.cluster = peer;
            referral.allowVersion1 = peer.oldest() == 1;
        } else {
            // A node with only version 1 presents no identity, so it passes on what was expected of itself.
            boolean sourceWasReferred = source != null && !source.address.endpoint;
            referral.cluster = sourceWasReferred ? source.referral.cluster : Identity.NONE;
            referral.allowVersion1 = engine.config.clusterName().isEmpty();
        }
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
        if (peer.version2()) {
            checkVersion2(expected, peer);
        } else if (!dialer.referral.allowVersion1) {
            checkVersion1(expected);
        }
    }

    /** Such a node presents no identity, so it passes only where none is expected. */
    private void checkVersion1(Identity expected) {
        String name = engine.config.clusterName();
        if (!name.isEmpty()) {
            throw new UnsupportedException("the node has only protocol version 1, so it cannot confirm that it "
                    + "belongs to cluster " + Text.quote(name) + "; upgrade it, or connect without a cluster name");
        }
        if (expected.version2()) {
            throw new WrongClusterException("the node has only protocol version 1, so it is not in " + expected);
        }
    }

    private void checkVersion2(Identity expected, Identity peer) {
        boolean sameName = peer.name().equals(expected.name());
        boolean mayBeJoining = expected.hasId() && !peer.hasId() && sameName;
        if (mayBeJoining) {
            throw new UnavailableException("the node has not joined a cluster yet");
        }

        // The name decides only if the referring node had no ID yet.
        boolean wrongId = expected.hasId() && !peer.id().equals(expected.id());
        boolean wrongName = !expected.hasId() && expected.version2() && !sameName;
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
        boolean familiar = !isNew(peer) && !isDowngrade(peer);
        if (familiar || !hasUntriedEndpoint()) {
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

    /** Reports whether the peer has only version 1, although the previous leader reported no such node. */
    private boolean isDowngrade(Identity peer) {
        return !peer.version2() && engine.sessions.reached() && engine.sessions.latest.peer.oldest() > 1;
    }

    /** Accepts a leader's identity, or throws if the endpoints disagree with it. */
    void admit(Session session) {
        Identity peer = session.peer;
        List<Dialer> identified = dialers.stream().filter(dialer -> dialer.seen.hasId()).toList();
        if (isDowngrade(peer)) {
            checkDowngrade(identified);
        }
        if (!isNew(peer)) {
            return;
        }

        for (Session standby : engine.sessions.standbys()) {
            if (!standby.peer.id().equals(peer.id())) { // its address may lead to the new cluster by now
                standby.drain();
            }
        }
        checkAgreement(peer, identified);

        if (cluster.hasId()) {
            String reason = "the endpoints belong to " + peer + ", which has replaced " + cluster;
            boolean renamed = !peer.name().equals(cluster.name());
            engine.replaceCluster(session, reason, renamed);
        }
        cluster = peer;
    }

    private static void checkDowngrade(List<Dialer> identified) {
        boolean allUpgraded = identified.stream().allMatch(dialer -> dialer.seen.oldest() > 1);
        if (!identified.isEmpty() && allUpgraded) {
            throw new WrongClusterException(
                    "the node has only protocol version 1, but " + identified.get(0).seen + " has no such member");
        }
    }

    private void checkAgreement(Identity peer, List<Dialer> identified) {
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
