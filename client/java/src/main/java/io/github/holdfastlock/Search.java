package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.Collections;
import java.util.Set;

/**
 * Starts every probe and handshake (search, refill, pacing). An address that may lead to a needed leader is dialed
 * after its backoff, and any other waits for its turn. In a fleet, every pause grows with the spread.
 */
final class Search extends Task {
    /** For which an acquire or a watch is still expected to be answered promptly. */
    static final long RECENT_CALL = SECOND;
    /** For a node that gave no session, and for the addresses of a host name. */
    static final long RECHECK_AFTER = 30 * SECOND;
    /** For which the address of a silent node is left alone, because the node may just be slow. */
    private static final long SPARE_TIME = 400 * MILLI;
    /** For which followers may name a leader that has not announced itself. */
    private static final long ANNOUNCE_TIMEOUT = SECOND;

    long began = NEVER;
    /** The epoch in the latest announcement by a follower. */
    long announced;

    private final Sessions sessions = engine.sessions;
    private final Collection<Dialer> dialers;
    private long listenUntil;
    /** The leader that the latest redirects have named. */
    private Dialer named;
    private long namedSince = PAST;
    private long namedAt;

    Search(Engine engine, Collection<Dialer> dialers) {
        super(engine);
        this.dialers = dialers;
    }

    boolean running() {
        return began != NEVER;
    }

    /** Starts unless it is running. If no caller expects a prompt reply, it first listens for an announcement. */
    void start(boolean prompt) {
        if (!running()) {
            dialers.forEach(Dialer::reset);
            listenUntil = Clock.now() + 3 * sessions.spread / 2 + Clock.around(sessions.spread);
            named = null;
            began = Clock.now();
        }
        listenUntil = prompt ? PAST : listenUntil;
        wake();
    }

    /** Records the leader that a follower names, and reports whether it is a new one. */
    boolean noteLeader(Dialer leader) {
        boolean news = leader != named;
        named = leader;
        namedAt = Clock.now();
        if (news) {
            namedSince = namedAt;
        }
        wake();
        return news;
    }

    /** Follows every change of the sessions or the leader, because the rest of the fleet may need handshakes now. */
    void postponeTurns() {
        dialers.stream().filter(dialer -> !dialer.declined).forEach(Dialer::drawTurn);
        wake();
    }

    /** Ends the pauses of the endpoints that have yet to present their identity. */
    void hurryEndpoints() {
        for (Dialer dialer : dialers) {
            if (dialer.configured && !dialer.tried) {
                dialer.nextAt = PAST;
                dialer.turn = PAST;
            }
        }
        wake();
    }

    @Override
    void step() {
        long now = Clock.now();
        if (running() && engine.needsLeader()) {
            // Followers announce a leader after it has announced itself, so then the client has no session with it.
            boolean missed = sessions.latest != null && sessions.latest.term.before(announced);
            boolean listening = now < listenUntil && !missed && !sessions.standbys().isEmpty();
            sleepUntil(Math.min(listening ? listenUntil : Math.min(probe(now), dial(now)), now + 50 * MILLI));
        } else {
            began = NEVER;
            sleepUntil(dial(now));
        }
    }

    private long probePause() {
        return Dialer.MAX_BACKOFF + 2 * sessions.spread;
    }

    /** Asks the followers for the leader, and returns when to do so again. */
    private long probe(long now) {
        long again = NEVER;
        for (Link link : sessions.standbys()) {
            long due = link.probedAt < began ? link.heardAt + Dialer.MIN_BACKOFF : link.probedAt + probePause();
            if (due <= now) {
                link.ping();
            } else {
                again = Math.min(again, due);
            }
        }
        return again;
    }

    /** Starts the next handshake if it is due, and returns when to look again. */
    private long dial(long now) {
        // In a fleet, all but the named leader wait for the handshake in progress.
        long busyUntil = dialers.stream().filter(Dialer::dialing)
                .mapToLong(dialer -> dialer.dialedAt + 10 * sessions.spread).max().orElse(PAST);
        Dialer best = null;
        long earliest = NEVER;
        for (Dialer dialer : dialers) {
            boolean urgent = dialer == named || dialer.turn == PAST;
            long due = dialer.dialing() ? NEVER : Math.max(due(dialer), urgent ? PAST : busyUntil);
            if (best == null || due < earliest || due == earliest && sessions.spread > 0 && dialer.turn < best.turn) {
                best = dialer;
                earliest = due;
            }
        }
        if (earliest <= now) {
            best.start(skipped(best, now));
        }
        return earliest;
    }

    private long due(Dialer dialer) {
        long spared = dialer.routes.stream().mapToLong(route -> sparedUntil(dialer, route)).min().orElse(PAST);
        if (running()) {
            return Math.max(Math.max(dialer.nextAt, sessions.returnAt), Math.min(dialer.turn, spared));
        }
        boolean wanted = sessions.subscribed && dialer.configured && !engine.closing();
        return wanted ? Math.max(dialer.turn, Math.min(spared, dialer.dialedAt + RECHECK_AFTER)) : NEVER;
    }

    /** Returns the routes to leave out when the address is dialed now. */
    private Set<InetSocketAddress> skipped(Dialer dialer, long now) {
        Set<InetSocketAddress> routes = Sessions.routes(sessions.open);
        boolean any = dialer.turn <= now && routes.containsAll(dialer.routes);
        routes.removeIf(route -> running() && (any || sparedUntil(dialer, route) <= now));
        return routes;
    }

    /** Returns until when a route promises nothing that the open sessions will not bring. */
    private long sparedUntil(Dialer dialer, InetSocketAddress route) {
        if (!running()) {
            return Sessions.routes(sessions.open).contains(route) ? NEVER : PAST;
        }
        Set<InetSocketAddress> standingBy = Sessions.routes(sessions.standbys());
        // In a fleet, a client with a session waits for news on it, and then for the leader that is named.
        boolean waits = sessions.spread > 0 && dialer != named && !Sessions.routes(sessions.open).isEmpty();
        if (dialer.configured && engine.config.endpoints().size() == 1 && dialer.routes.size() < 2) {
            return PAST; // it may be a load balancer, and the only way to another leader
        }
        if (waits && named != null && named.reached && named.overloaded) {
            return NEVER;
        }
        if (standingBy.contains(route) && !lacksRoute(standingBy)) {
            return NEVER;
        }
        for (Link link : sessions.open) {
            if (link.suspect() && !link.retired && link.routes.contains(route)) {
                return link.overdueAt() + sessions.withinSlack(SPARE_TIME + 4 * sessions.spread);
            }
        }
        // It does not wait for long, because that node may be cut off.
        return waits ? Math.max(began, namedSince) + sessions.withinSlack(probePause()) : PAST;
    }

    /** Reports whether the named leader is out of reach. The endpoints may then be load balancers that lead to it. */
    private boolean lacksRoute(Set<InetSocketAddress> standingBy) {
        return named != null && namedAt - namedSince >= ANNOUNCE_TIMEOUT + 2 * sessions.spread
                && (!named.reached || !Collections.disjoint(standingBy, named.routes));
    }
}
