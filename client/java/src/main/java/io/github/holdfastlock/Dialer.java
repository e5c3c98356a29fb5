package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;

import io.github.holdfastlock.AddressBook.Address;
import java.util.ArrayDeque;
import java.util.Queue;

/** Connects to one address when asked, shakes hands, and reports the result. */
final class Dialer extends Task {
    /** A handshake that fails this late, on an open connection, suggests that the node is overloaded. */
    private static final long SLOW_FAILURE = 200 * MILLI;

    final Address address;
    final Endpoint name;
    final Route route;
    /** All addresses of the name share it, except the former ones. */
    final Verifier.Referral referral;
    // The outcome of the latest attempt in this search. Only an endpoint's identity counts as seen.
    boolean tried;
    HoldfastException error;
    Identity seen = Identity.NONE;
    boolean unreachable;
    boolean overloaded;

    // The attempt in progress.
    private final Queue<Link.Request> unanswered = new ArrayDeque<>();
    /** Whether it is a refill that goes to the last known IP, which by now may belong to another host. */
    private boolean skipsLookup;
    private long dialedAt;
    private Link link;
    private int version = 2;
    private boolean greeted;
    private boolean probed;
    private long progressAt;
    private boolean answered;

    Dialer(Engine engine, Address address, Verifier.Referral referral) {
        super(engine);
        this.address = address;
        this.referral = referral;
        name = address.target.name();
        route = new Route(this, address);
    }

    void reset() {
        tried = false;
        error = null;
        seen = Identity.NONE;
        unreachable = false;
    }

    @Override
    void step() {
        try {
            if (link != null && (answered || handshake())) {
                conclude();
            }
        } catch (HoldfastException e) {
            failed(e);
        }
    }

    boolean dialing() {
        return link != null;
    }

    /** Starts an attempt. */
    void start(boolean isRefill) {
        skipsLookup = isRefill && route.lookupMayHideMove();
        dialedAt = Clock.now();
        dial(2);
    }

    private void dial(int newVersion) {
        version = newVersion;
        greeted = false;
        probed = false;
        answered = false;
        unanswered.clear();
        link = new Link(engine, address.target, this);
        route.begin(link, skipsLookup);
    }

    /** Advances the handshake, and reports whether its ping has been answered (pong-first). */
    private boolean handshake() {
        while (!unanswered.isEmpty() && unanswered.peek().reply != null) {
            accept(unanswered.remove().reply);
            progressAt = Clock.now();
        }
        if (probed && unanswered.isEmpty()) {
            if (link.moved == null && version == 2 && !link.peer.joined()) {
                throw new UnavailableException("the node has just joined a cluster"); // zero-id
            }
            answered = true;
            if (address.endpoint) {
                engine.connector.leaveMembers(link);
            }
            report(link.peer);
            return true;
        }
        if (link.error != null) {
            throw link.error;
        }
        route.advance(link);
        if (link.connected()) {
            if (unanswered.isEmpty()) {
                greet();
            }
            long timeout = engine.config.connectTimeout();
            if (timedOut(progressAt + timeout)) {
                throw new UnavailableException("no reply within " + Text.duration(timeout));
            }
            sleepUntil(progressAt + timeout);
        }
        return false;
    }

    private void greet() {
        progressAt = Clock.now();
        if (!greeted) {
            greeted = true;
            long owner = version == 2 ? Wire.STANDBY_OWNER : engine.requestOwner();
            send(Frame.hello(owner, version, engine.config.label()));
            boolean checksIdentity = skipsLookup || !address.endpoint || !engine.config.clusterName().isEmpty();
            if (link.secret != null && version == 2 && checksIdentity) {
                return; // withhold-secret
            }
        }
        if (link.secret != null) {
            send(Frame.secret(engine.requestOwner(), link.secret));
        }
        send(Frame.ping(version == 2 ? probeOwner() : engine.requestOwner()));
        probed = true;
    }

    /** Names the epoch of a silent leader. An older follower then holds the probe until it knows another. */
    private long probeOwner() {
        Link leader = engine.sessions.leader();
        if (leader == null || !leader.suspect()) {
            return Wire.PROBE_OWNER;
        }
        return Wire.PROBE_OWNER | (leader.term.epoch() & Wire.PROBE_EPOCH_MASK);
    }

    private void send(Frame frame) {
        unanswered.add(link.send(this, frame));
    }

    /** Checks one reply of the handshake. */
    private void accept(Reply reply) {
        if (reply instanceof Reply.Refused refused) {
            // A full node may have room soon, so that refusal must not end the search.
            RefusedException refusal = refused.toException();
            throw refusal.code() == Wire.SESSION_LIMIT ? new UnavailableException(refusal.getMessage()) : refusal;
        }

        boolean otherVersion = version == 2 ? reply instanceof Reply.HelloOk : reply instanceof Reply.Welcome;
        if (otherVersion) {
            throw new UnavailableException("reply " + reply.op() + " does not answer a hello of version " + version);
        }

        if (reply instanceof Reply.Welcome welcome) {
            link.peer = welcome.peer();
            Verifier verifier = engine.connector.verifier;
            if (skipsLookup && !link.peer.id().equals(verifier.cluster.id())) {
                throw new UnavailableException("the last known address now leads to " + link.peer);
            }
            verifier.check(this, link.peer);
        }
    }

    void report(Identity peer) {
        tried = true;
        seen = address.endpoint ? peer : Identity.NONE;
        engine.connector.wakeDialers();
    }

    private void conclude() {
        Connector connector = engine.connector;
        // A later search has forgotten the IDs that the endpoints presented.
        if (link.moved == null && connector.searchingSince(progressAt) && engine.needsLeader()) {
            if (link.error != null) {
                throw link.error;
            }
            long admitAt = connector.verifier.admitAt(link.peer, progressAt);
            if (!timedOut(admitAt)) {
                sleepUntil(admitAt);
                return;
            }
            connector.verifier.admit(link);
            engine.sessions.adopt(link);
        } else if (link.moved != null && address.member) {
            link.close(new UnavailableException("a member gets no standby session"));
        } else {
            engine.sessions.keep(link);
        }
        error = link.moved == null ? null : Diagnosis.notLeader(link);
        if (error != null) {
            if (!link.retired) { // followers detect stranded clients by their probes, so a redial must delay none
                connector.finder.followerView(link.term.node(), false, Clock.now());
            }
            connector.follow(link);
        }
        finish();
    }

    private void finish() {
        long now = Clock.now();
        unreachable = !link.accepted();
        boolean stalled = !answered && !unreachable && now - dialedAt >= SLOW_FAILURE && !rejected();
        // Only TLS handshakes queue, so without TLS a timeout means that the node is frozen.
        overloaded = stalled && (link.secured() || now - dialedAt < engine.config.connectTimeout());
        route.failed = error != null;
        Finder finder = engine.connector.finder;
        if (error != null && finder.searching()) {
            finder.failed(address.target, now);
        }
        finder.dialEnded(address.target, link.term.node());
        link = null;
        engine.connector.wake();
    }

    /** Reports whether the latest attempt has failed in a way that waiting does not cure. */
    boolean rejected() {
        if (error instanceof WrongClusterException) {
            // Once the client has reached its cluster, the settings are right and the address is stale.
            return !engine.connector.verifier.cluster.joined();
        }
        return error instanceof RefusedException || (error instanceof UnavailableException cause && cause.permanent());
    }

    private void failed(HoldfastException cause) {
        link.close(cause);
        if (!answered) {
            engine.connector.finder.setMoved(address.target, false);
        }
        if (skipsLookup) { // a search that has begun meanwhile must ask the name's current address
            error = new UnavailableException(cause.getMessage());
            finish();
            return;
        }
        error = cause;
        if (version == 2 && cause instanceof RefusedException refusal && refusal.code() == Wire.BAD_VERSION) {
            try {
                engine.connector.verifier.check(this, Identity.NONE);
                error = null;
                dial(1); // fallback
                return;
            } catch (HoldfastException e) {
                error = e;
            }
        }
        if (!answered) {
            report(Identity.NONE);
        }
        finish();
        if (engine.connector.finder.searching() && engine.connector.diagnosis.hopeless()) {
            engine.failWaiters();
        }
    }
}
