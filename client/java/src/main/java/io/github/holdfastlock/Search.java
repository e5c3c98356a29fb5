package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Probes the standby sessions and dials the other addresses while the engine needs a leader (search, pacing). A lone
 * client tries all addresses at once. In a fleet, every pause grows with the spread, so that the nodes' load does not.
 */
final class Search extends Task {
    /** For which an acquire or a watch is still expected to be answered promptly. */
    static final long RECENT_CALL = SECOND;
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
    private long nextDial;
    /** The leader that the latest redirects have named. */
    private Dialer named;
    private long namedSince;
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
            nextDial = PAST;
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
        if (news && leader != null) {
            namedSince = namedAt;
            nextDial = PAST;
        }
        wake();
        return news;
    }

    void dialEnded() {
        nextDial = PAST;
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
        } else if (running()) {
            began = NEVER;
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
        Dialer best = null;
        long earliest = NEVER;
        for (Dialer dialer : namedHasPriority(now) ? List.of(named) : dialers) {
            long due = dialer.dialing() ? NEVER : Math.max(due(dialer), sessions.returnAt);
            if (due < earliest) {
                best = dialer;
                earliest = due;
            }
        }
        if (Math.max(earliest, nextDial) <= now) {
            Map<InetSocketAddress, Long> spared = spared(best);
            spared.values().removeIf(until -> until <= now);
            best.start(spared.keySet());
            nextDial = now + 10 * sessions.spread; // or until this handshake ends
        }
        return Math.max(earliest, nextDial);
    }

    private long due(Dialer dialer) {
        Map<InetSocketAddress, Long> spared = spared(dialer);
        return Math.max(dialer.nextAt,
                dialer.routes.stream().mapToLong(route -> spared.getOrDefault(route, PAST)).min().orElse(PAST));
    }

    /** In a fleet, a handshake with another follower would only take time from the leader. */
    private boolean namedHasPriority(long now) {
        if (named == null || sessions.spread == 0 || reachesNamed(Sessions.routes(sessions.standbys()))) {
            return false;
        }
        // The trust ends in time, because its address may be a broken route.
        boolean trusted = named.reached && named.accepts && now - namedSince < 15 * sessions.spread;
        return now - namedAt < 3 * probePause() && (named.dialedAt < namedSince || trusted);
    }

    private boolean reachesNamed(Set<InetSocketAddress> routes) {
        return !Collections.disjoint(routes, named.routes);
    }

    /** Returns until when an open session makes it pointless to dial each route. */
    private Map<InetSocketAddress, Long> spared(Dialer dialer) {
        var spared = new HashMap<InetSocketAddress, Long>();
        if (dialer.configured && engine.config.endpoints().size() == 1 && dialer.routes.size() < 2) {
            return spared; // it may be a load balancer, and the only way to another leader
        }
        for (Link link : sessions.open) {
            if (link.suspect() && !link.retired) {
                // In a fleet, a silent leader spares every address but that of a successor.
                boolean all = sessions.spread > 0 && link.promoted && dialer != named;
                long pause = sessions.spread > 0 ? sessions.withinSlack(SPARE_TIME + 4 * sessions.spread) : SPARE_TIME;
                for (InetSocketAddress route : all ? dialer.routes : link.routes) {
                    spared.put(route, link.overdueAt() + pause);
                }
            }
        }
        Set<InetSocketAddress> standingBy = Sessions.routes(sessions.standbys());
        if (!lacksRoute(standingBy)) {
            long until = Math.max(began, dialer.dialedAt) + Engine.TRANSPORT_TIMEOUT + Refill.pause(sessions.spread);
            standingBy.forEach(route -> spared.put(route, until)); // by then it may lead to another node
        }
        return spared;
    }

    /** Reports whether the named leader is out of reach. The endpoints may then be load balancers that lead to it. */
    private boolean lacksRoute(Set<InetSocketAddress> standingBy) {
        return named != null && namedAt - namedSince >= ANNOUNCE_TIMEOUT + 2 * sessions.spread
                && (!named.reached || reachesNamed(standingBy));
    }
}
