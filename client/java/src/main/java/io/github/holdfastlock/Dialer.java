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
    /** The latest new cluster here that DNS has had its time to contradict. */
    private Identity uncontradicted = Identity.NONE;

    // The outcome of the latest attempt in this search. Only an endpoint's identity counts as seen.
    boolean tried;
    HoldfastException error;
    Identity seen = Identity.NONE;
    boolean unreachable;
    boolean overloaded;

    // The attempt in progress.
    private final Queue<Session.Request> unanswered = new ArrayDeque<>();
    /** Whether it is a refill that goes to the last known IP, which by now may belong to another host. */
    private boolean skipsLookup;
    private long dialedAt;
    private Session session;
    private boolean helloSent;
    private boolean pingSent;
    /** When the latest round trip began, or the last reply arrived. */
    private long progressAt;
    /** Whether the ping has been answered, which ends the handshake. */
    private boolean answered;

    Dialer(Engine engine, Address address, Verifier.Referral referral) {
        super(engine);
        this.address = address;
        this.referral = referral;
        name = address.target.name();
        route = new Route(this, address);
    }

    /** Forgets the outcome that counts only within one search. */
    void reset() {
        tried = false;
        error = null;
        seen = Identity.NONE;
        unreachable = false;
    }

    @Override
    void step() {
        if (session == null) {
            return;
        }

        try {
            if (!answered) {
                handshake();
            }
            if (answered) {
                conclude();
            }
        } catch (HoldfastException e) {
            failed(e);
        }
    }

    boolean dialing() {
        return session != null;
    }

    /**
     * Reports whether the first attempt of this search has its address, and has yet to end. Each round trip has a
     * time limit, so such an attempt takes long only if this JVM does: its first TLS handshake needs a second of CPU.
     */
    boolean inFirstHandshake() {
        return !tried && dialing() && !route.awaitsLookup();
    }

    /** Starts an attempt. */
    void start(boolean maySkipLookup) {
        skipsLookup = maySkipLookup && route.lookupMayHideMove();
        dialedAt = Clock.now();
        newSession();
        route.begin(session, skipsLookup);
    }

    private void newSession() {
        helloSent = false;
        pingSent = false;
        answered = false;
        unanswered.clear();

        session = new Session(engine, address.target, this);
    }

    /** Advances the handshake, which ends with the answer to a ping (pong-first). */
    private void handshake() {
        while (!unanswered.isEmpty() && unanswered.peek().reply != null) {
            accept(unanswered.remove().reply);
            progressAt = Clock.now();
        }

        // The replies come first, because they count even if the connection has ended since.
        if (pingSent && unanswered.isEmpty()) {
            endHandshake();
            return;
        }
        if (session.error != null) {
            throw session.error;
        }

        route.advance(session);
        if (!session.connected()) {
            return;
        }
        if (unanswered.isEmpty()) {
            sendNext();
        }

        // The limit applies to each round trip, not to their sum (handshake-time).
        long timeout = engine.config.connectTimeout();
        if (timedOut(progressAt + timeout)) {
            throw new UnavailableException("no reply within " + Text.duration(timeout));
        }
        sleepUntil(progressAt + timeout);
    }

    private void endHandshake() {
        // A leader has a cluster ID, so its welcome is out of date, and only a new connection brings one (zero-id).
        if (session.leads() && !session.peer.hasId()) {
            throw new UnavailableException("the node has just joined a cluster");
        }

        // A recovered cluster has a new ID too, so the node is rejected only if DNS contradicts its address.
        if (engine.connector.verifier.replaces(session.peer) && !session.peer.id().equals(uncontradicted.id())) {
            if (route.awaitsVerdict()) {
                return;
            }
            if (route.contradicted()) {
                session.close(new UnavailableException("the name no longer has this address"));
                newSession();
                route.followVerdict(session);
                return;
            }
            uncontradicted = session.peer; // the search may have ended, and the next must not wait again
            progressAt = Clock.now(); // the wait must not use up the other endpoints' time (mixed-endpoints)
        }

        answered = true;
        if (address.endpoint) {
            engine.connector.leaveMembers(session);
        }
        recordAttempt(session.peer);
    }

    /** Sends the hello, the secret and the ping, together unless the secret has to wait. */
    private void sendNext() {
        progressAt = Clock.now();
        if (!helloSent) {
            helloSent = true;
            send(Frame.hello(engine.config.label()));

            boolean checksIdentity = skipsLookup || !address.endpoint || !engine.config.clusterName().isEmpty();
            boolean nodeMayExpectTls = !session.secured();
            if (session.secret != null && (checksIdentity || nodeMayExpectTls)) {
                return; // the rest follows once the welcome has been checked (withhold-secret)
            }
        }

        if (session.secret != null) {
            send(Frame.secret(engine.requestOwner(), session.secret));
        }
        send(Frame.ping(probeOwner()));
        pingSent = true;
    }

    /** Names the epoch of a silent leader. A follower that holds the probe then waits for another leader. */
    private long probeOwner() {
        Session leader = engine.sessions.leader();
        if (leader == null || !leader.suspected()) {
            return Wire.PROBE_OWNER;
        }
        return Wire.PROBE_OWNER | (leader.term.epoch() & Wire.PROBE_EPOCH_MASK);
    }

    private void send(Frame frame) {
        unanswered.add(session.send(this, frame));
    }

    /** Checks one reply of the handshake. */
    private void accept(Reply reply) {
        if (reply instanceof Reply.Refused refused) {
            // A full node may have room soon, so that refusal must not end the search.
            RefusedException refusal = refused.toException();
            throw refusal.code() == Wire.SESSION_LIMIT ? new UnavailableException(refusal.getMessage()) : refusal;
        }

        if (reply instanceof Reply.Pong) { // the answer to a probe must identify the leader (old-node)
            throw UnsupportedException.nodeTooOld();
        }

        if (reply instanceof Reply.Welcome welcome) {
            session.peer = welcome.peer();
            Verifier verifier = engine.connector.verifier;
            if (skipsLookup && !session.peer.id().equals(verifier.cluster.id())) {
                throw new UnavailableException("the last known address now leads to " + session.peer);
            }
            verifier.check(this, session.peer); // first, because an upgrade is no remedy for a wrong address
            if (welcome.revision() < Wire.MIN_REVISION) { // old-node
                throw UnsupportedException.nodeTooOld();
            }
        }
    }

    /** Notes that a handshake or a probe has finished, and wakes a leader's dialer that may be waiting for that. */
    void recordAttempt(Identity peer) {
        tried = true;
        seen = address.endpoint ? peer : Identity.NONE;
        engine.connector.wakeDialers();
    }

    /** Uses the connection for calls, keeps it as a standby session, or closes it. */
    private void conclude() {
        Connector connector = engine.connector;

        // A later search has forgotten the IDs that the endpoints presented.
        boolean sameSearch = connector.searchingSince(progressAt) && engine.needsLeader();
        if (session.leads() && sameSearch) {
            if (session.error != null) {
                throw session.error;
            }

            long admitAt = connector.verifier.admitAt(session.peer, progressAt);
            if (!timedOut(admitAt)) {
                sleepUntil(admitAt);
                return;
            }

            admit();
            engine.sessions.adopt(session);
        } else if (!session.leads() && address.member) {
            session.close(new UnavailableException("a member gets no standby session"));
        } else {
            engine.sessions.keepAsStandby(session);
        }

        error = session.leads() ? null : Diagnosis.notLeader(session);
        if (error != null) {
            if (!session.draining) { // followers detect stranded clients by their probes, so a redial must delay none
                connector.finder.followerView(session.term.node(), false, Clock.now());
            }
            connector.recordRedirect(session);
        }
        finish();
    }

    /** Accepts the leader's identity, or throws. */
    private void admit() {
        try {
            engine.connector.verifier.admit(session);
        } catch (WrongClusterException e) {
            // If one of two clusters then stopped, an idle client would adopt the other.
            engine.connector.endSearchWithCalls();
            throw e;
        }
    }

    private void finish() {
        long now = Clock.now();
        unreachable = !session.accepted();
        boolean failedSlowly = !answered && now - dialedAt >= SLOW_FAILURE;
        boolean stalled = failedSlowly && !unreachable && !rejected();
        // Only TLS handshakes queue, so without TLS a timeout means that the node is frozen.
        overloaded = stalled && (session.secured() || now - dialedAt < engine.config.connectTimeout());
        route.failed = error != null;

        Finder finder = engine.connector.finder;
        if (error != null && finder.searching()) {
            finder.failed(address.target, now);
        }
        finder.dialEnded(address.target, session.term.node());

        session = null;
        engine.connector.wake();
    }

    /** Reports whether the latest attempt has failed in a way that waiting does not cure. */
    boolean rejected() {
        if (error instanceof WrongClusterException) {
            // Once the client has reached its cluster, the settings are right and the address is stale.
            return !engine.connector.verifier.cluster.hasId();
        }
        return error instanceof RefusedException || (error instanceof UnavailableException cause && cause.permanent());
    }

    private void failed(HoldfastException cause) {
        session.close(cause);
        if (!answered) {
            engine.connector.finder.setMoved(address.target, false);
        }

        if (skipsLookup) { // a search that has begun meanwhile must ask the name's current address
            error = new UnavailableException(cause.getMessage());
            finish();
            return;
        }

        error = cause;

        if (!answered) {
            recordAttempt(Identity.NONE);
        }
        finish();

        if (engine.connector.finder.searching() && engine.connector.diagnosis.misconfigured()) {
            engine.connector.endSearchWithCalls();
            engine.failWaiters();
        }
    }
}
