package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetSocketAddress;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;

/** Connects to one address when asked, shakes hands, and backs off after a failure. */
final class Dialer extends Task {
    static final long MAX_BACKOFF = 400 * MILLI;
    static final long MIN_BACKOFF = 20 * MILLI;
    /** A handshake that fails this late, on an open connection, suggests that the node is overloaded. */
    private static final long SLOW_FAILURE = 200 * MILLI;
    /** For which a fleet that has lost all sessions takes no turns, because its leases come first. */
    private static final long RETURN_TIME = 10 * SECOND;

    final Endpoint address;
    /** Whether it is an endpoint, as opposed to the target of a redirect. */
    final boolean configured;
    /** The cluster of the node that redirected here, and whether it may have members with only version 1. */
    Identity referrer = Identity.NONE;
    boolean allowVersion1;
    /** The result of the latest lookup. */
    List<InetSocketAddress> routes = List.of();
    /** Whether a node has ever answered a handshake here. */
    boolean reached;
    int failures;
    /** Whether the latest handshake was a slow failure (overload), and whether that was no timeout. */
    boolean overloaded;
    boolean shed;
    /** Whether the latest handshake showed that it gives no standby session. */
    boolean declined;
    long dialedAt = PAST;
    /** The end of the backoff. */
    long nextAt = PAST;
    /** When it is dialed although that is not urgent. PAST means at once, even in a fleet. */
    long turn = PAST;
    // The outcome of the latest attempt in this search. Only an endpoint's identity counts as seen.
    boolean tried;
    HoldfastException error;
    Identity seen = Identity.NONE;

    private long triedAt = PAST;
    // The attempt in progress.
    private final Queue<Link.Request> unanswered = new ArrayDeque<>();
    private Set<InetSocketAddress> skip;
    private Link link;
    private int version = 2;
    private boolean greeted;
    private boolean probed;
    private long progressAt;
    private boolean answered;

    Dialer(Engine engine, Endpoint address, boolean configured) {
        super(engine);
        this.address = address;
        this.configured = configured;
    }

    void reset() {
        tried = false;
        error = null;
        seen = Identity.NONE;
        if (turn <= Clock.now() || Sessions.routes(engine.sessions.open).containsAll(routes)) {
            drawTurn(); // an open session gets time to bring news
        }
    }

    void drawTurn() {
        long start = Math.max(Clock.now(), engine.sessions.returnAt + RETURN_TIME);
        turn = start + Clock.around(declined ? Search.RECHECK_AFTER : 2 * SECOND + 10 * engine.sessions.spread);
    }

    void referred(Identity by, boolean upgrading) {
        referrer = by;
        allowVersion1 = upgrading;
    }

    void shortenBackoff() {
        nextAt = Math.min(nextAt, triedAt + MIN_BACKOFF);
    }

    void backOff() {
        triedAt = Clock.now();
        boolean slow = triedAt - engine.discovery.search.began > 2 * SECOND;
        long pause = slow ? MAX_BACKOFF : Math.min(MIN_BACKOFF << Math.min(failures, 3), 100 * MILLI);
        nextAt = triedAt + Math.max(MIN_BACKOFF, Clock.jitter(pause));
        failures++;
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

    /** Starts an attempt, at any of the host's addresses but the given ones. */
    void start(Set<InetSocketAddress> spared) {
        skip = spared;
        declined = false;
        dialedAt = Clock.now();
        dial(2);
    }

    private void dial(int newVersion) {
        version = newVersion;
        greeted = false;
        probed = false;
        answered = false;
        unanswered.clear();
        link = new Link(engine, address, skip, this);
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
            reached = true;
            report(link.peer);
            return true;
        }
        if (link.error != null) {
            throw link.error;
        }
        if (link.connected()) {
            if (unanswered.isEmpty()) {
                greet();
            }
            long timeout = link.stepTimeout();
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
            send(owner, new Wire.Frame('H', engine.config.label()).u8(version).u64(owner));
            if (link.secret != null && version == 2 && (!configured || !engine.config.clusterName().isEmpty())) {
                return; // withhold-secret
            }
        }
        if (link.secret != null) {
            long owner = engine.requestOwner();
            send(owner, new Wire.Frame('U', link.secret).u64(owner));
        }
        Link leader = engine.sessions.leader(); // an older follower holds a probe with its epoch until it knows another
        long probe = Wire.PROBE_OWNER | (leader != null && leader.suspect() ? leader.term.epoch() & 0xffff : 0);
        long owner = version == 2 ? probe : engine.requestOwner();
        send(owner, new Wire.Frame('P').u64(owner));
        probed = true;
    }

    private void send(long owner, Wire.Frame frame) {
        unanswered.add(link.send(this, owner, frame));
    }

    private void accept(Wire.Reply reply) {
        if (reply.op() == 'E') {
            RefusedException refusal = reply.refusal();
            throw refusal.code() == Wire.SESSION_LIMIT ? new UnavailableException(refusal.getMessage()) : refusal;
        }
        if (reply.op() == (version == 2 ? 'H' : 'I')) {
            throw new UnavailableException("reply " + reply.op() + " does not answer a hello of version " + version);
        }
        if (reply.op() == 'I') {
            link.peer = Identity.of(reply);
            check(link.peer);
        }
    }

    /** Throws unless a node at this address may present the identity (redirect-identity, cluster-name). */
    private void check(Identity peer) {
        String name = engine.config.clusterName();
        Identity known = engine.discovery.cluster;
        Identity expected = configured ? Identity.NONE : known.joined() && !referrer.joined() ? known : referrer;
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

    void report(Identity peer) {
        tried = true;
        seen = configured ? peer : Identity.NONE;
        engine.discovery.wakeAll();
    }

    private void conclude() {
        Discovery discovery = engine.discovery;
        // A later search has forgotten the IDs that the endpoints presented.
        if (link.moved == null && discovery.search.began <= progressAt && engine.needsLeader()) {
            if (link.error != null) {
                throw link.error;
            }
            long admitAt = discovery.admitAt(link.peer, progressAt);
            if (!timedOut(admitAt)) {
                discovery.search.hurryEndpoints();
                sleepUntil(admitAt);
                return;
            }
            discovery.admit(link);
        } else if (!engine.sessions.keep(link) && (!link.subscribed || link.peer.joined())) {
            declined = true;
        }
        overloaded = false;
        error = link.moved == null ? null : Discovery.notLeader(link);
        if (error != null) {
            discovery.follow(link);
            backOffHandshake();
        }
        finish();
    }

    /** Includes the pause of a fleet. An address that names a leader may be a load balancer that also leads there. */
    private void backOffHandshake() {
        Search search = engine.discovery.search;
        if (search.running()) {
            long spread = engine.sessions.spread;
            long pause = link.moved == null || link.moved.isEmpty() ? 2 * spread : spread / 2;
            long extra = overloaded ? Math.min(Math.max(dialedAt - search.began, 0), SECOND + 3 * spread) : 0;
            backOff();
            nextAt += engine.sessions.withinSlack(pause + ThreadLocalRandom.current().nextLong(extra + 1));
        }
    }

    private void finish() {
        routes = link.resolved().isEmpty() ? routes : link.resolved();
        nextAt = Math.max(nextAt, Clock.now());
        drawTurn();
        link = null;
        engine.discovery.search.wake();
    }

    /** Reports whether the latest attempt has failed in a way that waiting does not cure. */
    boolean rejected() {
        return error instanceof RefusedException || error instanceof WrongClusterException
                || error instanceof UnavailableException cause && cause.permanent();
    }

    private void failed(HoldfastException cause) {
        link.close(cause);
        error = cause;
        if (version == 2 && cause instanceof RefusedException refusal && refusal.code() == Wire.BAD_VERSION) {
            try {
                check(Identity.NONE);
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
        long took = Clock.now() - dialedAt;
        overloaded = !answered && link.accepted() && took >= SLOW_FAILURE && !rejected();
        shed = overloaded && took < engine.config.connectTimeout();
        declined = rejected();
        backOffHandshake();
        finish();
        if (engine.discovery.search.running() && engine.discovery.hopeless()) {
            engine.failWaiters();
        }
    }
}
