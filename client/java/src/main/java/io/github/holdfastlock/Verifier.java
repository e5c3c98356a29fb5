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
            referral.cluster = source == null || source.address.endpoint ? Identity.NONE : source.referral.cluster;
            referral.allowVersion1 = engine.config.clusterName().isEmpty();
        }
    }

    private Identity expectedAt(Dialer dialer) {
        if (dialer.address.endpoint) {
            return Identity.NONE;
        }
        if (dialer.address.target.former()) {
            return cluster;
        }
        Identity referrer = dialer.referral.cluster;
        return cluster.joined() && !referrer.joined() ? cluster : referrer;
    }

    /** Throws unless a node at the dialer's address may present the identity (redirect-identity, cluster-name). */
    void check(Dialer dialer, Identity peer) {
        String name = engine.config.clusterName();
        Identity expected = expectedAt(dialer);
        boolean allowVersion1 = dialer.referral.allowVersion1;
        if (!peer.version2()) {
            if (!name.isEmpty() && !allowVersion1) {
                throw new UnsupportedException("the node has only protocol version 1, so it cannot confirm that it "
                        + "belongs to cluster " + Text.quote(name) + "; upgrade it, or connect without a cluster name");
            }
            if (expected.version2() && !allowVersion1) {
                throw new WrongClusterException("the node has only protocol version 1, so it is not in " + expected);
            }
        } else if (expected.joined() && !peer.joined() && peer.name().equals(expected.name())) {
            throw new UnavailableException("the node has not joined a cluster yet");
        } else if (expected.joined() ? !peer.id().equals(expected.id())
                : expected.version2() && !peer.name().equals(expected.name())) {
            throw new WrongClusterException("the node belongs to " + peer + ", but a node of " + expected
                    + " redirected there; check --advertise-client-addr on each node");
        } else if (!name.isEmpty() && !peer.name().equals(name)) {
            throw new WrongClusterException(
                    "the node belongs to " + peer + ", not to cluster " + Text.quote(name) + "; check the endpoints");
        }
    }

    /** Returns until when a leader must wait for the other endpoints to present their identity (mixed-endpoints). */
    long admitAt(Identity peer, long answeredAt) {
        boolean familiar = !isNew(peer) && !isDowngrade(peer);
        if (familiar || dialers.stream().allMatch(dialer -> !dialer.address.endpoint || dialer.tried)) {
            return PAST;
        }
        long fullAttempt = Finder.INTERVAL + engine.config.connectTimeout();
        return answeredAt + (isNew(peer) && cluster.joined() ? fullAttempt : AGREEMENT_TIMEOUT);
    }

    boolean isNew(Identity peer) {
        return peer.joined() && !peer.id().equals(cluster.id());
    }

    private boolean isDowngrade(Identity peer) {
        return !peer.version2() && engine.sessions.reached() && engine.sessions.latest.peer.oldest() > 1;
    }

    /** Accepts a leader's identity, or throws if the endpoints disagree with it. */
    void admit(Link link) {
        Identity peer = link.peer;
        List<Dialer> seen = dialers.stream().filter(dialer -> dialer.seen.joined()).toList();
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
                    throw new WrongClusterException("the node belongs to " + peer + ", but " + other.name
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
    }
}
