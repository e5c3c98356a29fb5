package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import io.github.holdfastlock.AddressBook.Address;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.DoubleSupplier;

/**
 * Decides how the client finds the leader. It is a state machine without I/O, threads or a clock: the
 * {@link Connector} reports events, and after each one carries out what {@link #plan} returns.
 *
 * <p>It follows the Go package client/internal/discovery, and the rules search, backoff, spare, balancer, members,
 * listen and refill of PROTOCOL.md. Only its lookups differ, because the JVM caches them. It affects how soon the
 * leader is found and at what cost, but not which node is trusted.
 *
 * <p>Invariant: the size of the fleet delays only the members, and work for which no caller is in a hurry.
 */
final class Finder {
    /**
     * About as long as the followers take to replace a silent leader. It is the longest backoff, the time between
     * probes, and the time that an open session gets to bring news.
     */
    static final long INTERVAL = 400 * MILLI;
    /** How many round trips a silent session gets, if that is longer than INTERVAL. */
    private static final int SPARE_ROUND_TRIPS = 8;

    // The backoff doubles from FIRST_BACKOFF to ELECTION_BACKOFF. An election takes well under a second, but several
    // may follow one another, so it rises to INTERVAL only after ELECTION_TIME.
    private static final long FIRST_BACKOFF = 20 * MILLI;
    private static final long ELECTION_BACKOFF = 100 * MILLI;
    private static final long ELECTION_TIME = 2 * SECOND;
    // The pause between refills doubles from FIRST_REFILL to LAST_REFILL. From SETTLED_REFILL on, which takes about
    // 30 s in which no session ends, a refill also looks names up.
    private static final long FIRST_REFILL = 2 * SECOND;
    private static final long SETTLED_REFILL = 16 * SECOND;
    private static final long LAST_REFILL = 60 * SECOND;
    /**
     * How long a search relies on the endpoints alone, besides two spreads. By then an ordinary election has ended and
     * its winner has announced itself, so such a leader change costs no connections to the other voters.
     */
    private static final long MEMBER_DELAY = SECOND;
    /**
     * How long a former address waits instead, unless its node has a standby session. That gives the endpoints a
     * head start, and still leaves time to renew the shortest lease.
     */
    private static final long FORMER_DELAY = SECOND / 10;
    /** Limits how much a node can slow the client down. */
    private static final long MAX_SPREAD = 2 * SECOND;

    private final DoubleSupplier random;
    private final AddressBook addresses;
    /** Null unless a leader is needed. */
    private Search search;
    /**
     * When the first search since the last working session with a leader began. A search ends with its last call, so
     * calls with short deadlines would otherwise never reach the members.
     */
    private long lostAt = NEVER;
    /** Whether a leader has sent a view, so that the cluster offers standby sessions. */
    private boolean subscribed;
    private long spread;
    private long refillAt = NEVER;
    private long refillPause;

    /**
     * An open session that the client intends to keep.
     *
     * @param node the process at the other end
     * @param standby whether the node does not lead, and will announce the next leader
     * @param pinged whether a ping or a probe is unanswered
     * @param silentSince when a reply became overdue, or NEVER
     */
    record Session(Target target, long node, boolean standby, boolean pinged, long silentSince, long roundTrip) {
        /** Under overload every reply is late, and handshakes at a fixed pace would sustain that. */
        long sparedUntil() {
            return silent() ? silentSince + Math.max(INTERVAL, SPARE_ROUND_TRIPS * roundTrip) : NEVER;
        }

        boolean silent() {
            return silentSince != NEVER;
        }

        boolean standsBy() {
            return standby && !silent();
        }

        boolean serves() {
            return !standby && !silent();
        }
    }

    /**
     * The client's state at the time of a plan.
     *
     * @param urgent false if every call has been waiting for a key for a while, or is a renewal that tolerates a delay
     * @param deadline the earliest time by which a call must be sent, or NEVER
     */
    record Status(List<Session> sessions, boolean urgent, long deadline) { }

    /** The state that lasts for as long as calls need a leader. */
    private static final class Search {
        private final long began;
        /** By node, once it has answered. */
        private final Map<Long, Long> probeAt = new HashMap<>();
        /** A new leader has announced itself by then. */
        private long listenUntil;
        /** The address that was last named. */
        private Endpoint leader;
        private long firstNamed = PAST;
        private long lastNamed = PAST;

        Search(long began, long listenUntil) {
            this.began = began;
            this.listenUntil = listenUntil;
        }
    }

    /** The endpoints are distinct, and random returns a number in [0, 1). */
    Finder(List<Endpoint> endpoints, DoubleSupplier random) {
        this.random = random;
        addresses = new AddressBook(endpoints);
    }

    List<Address> addresses() {
        return addresses.all;
    }

    boolean searching() {
        return search != null;
    }

    /** Reports whether a dial that a plan asked for has yet to end. */
    boolean dialing() {
        return addresses.all.stream().anyMatch(address -> address.dialing);
    }

    /** Returns how long the leader takes to tell all of its clients something. It is 0 unless there are hundreds. */
    long spread() {
        return spread;
    }

    /** Calls need a leader, and no session can take them. */
    void beginSearch(long now) {
        if (search == null) {
            lostAt = Math.min(lostAt, now);
            search = new Search(now, now + between(2 * spread, 3 * spread));
            scheduleRefill(FIRST_REFILL, now);
        }
    }

    /** A session takes calls again, or none is left waiting. */
    void endSearch(long now) {
        if (search != null) {
            search = null;
            scheduleRefill(FIRST_REFILL, now);
        }
    }

    /** A name has these sorted addresses, and at least one. */
    void resolved(Endpoint name, List<InetSocketAddress> ips, long now) {
        addresses.removeFormer(name);
        boolean changed = addresses.setIps(name, ips);
        if (changed && search == null) {
            scheduleRefill(FIRST_REFILL, now);
        }
    }

    /** A name may no longer exist. Until it is resolved again, the IPs that it last had are member addresses. */
    void notFound(Endpoint name) {
        addresses.addFormer(name);
    }

    /** A node of another cluster has given this name. */
    void forget(Endpoint name) {
        addresses.truncate(name, 0);
    }

    /** A handshake that a plan asked for has ended. The node is 0 unless one identified itself. */
    void dialEnded(Target target, long node) {
        Address address = addresses.find(target);
        if (address == null) {
            return;
        }

        address.dialing = false;
        if (node != 0) {
            address.node = node;
        }
    }

    /**
     * Whether the latest handshake shows that an endpoint has been moved to another cluster. No member is dialed while
     * that holds for any endpoint, or until a leader lists the members again.
     */
    void setMoved(Target target, boolean moved) {
        Address address = addresses.find(target);
        if (address != null) {
            address.moved = moved;
        }
    }

    /** The target has not led to a leader: a handshake of a search found none, a session broke, or it redirected. */
    void failed(Target target, long now) {
        Address address = addresses.find(target);
        if (address == null) {
            return;
        }

        long pause = Math.min(FIRST_BACKOFF << Math.min(address.failures, 10), ELECTION_BACKOFF);
        // A newly named leader restarts the time, because a load balancer may take several attempts to reach it.
        boolean longSearch = search != null && now - Math.max(search.began, search.firstNamed) >= ELECTION_TIME;
        if (longSearch || address.member) {
            pause = INTERVAL;
        }

        address.failures++;
        address.retryAt = now + between(pause / 2, pause);
    }

    /**
     * A leader has answered its first call without a redirect. A pong would not do: a leader that redirects every
     * request would be retried without a growing pause.
     */
    void served() {
        for (Address address : addresses.all) {
            address.failures = 0;
            address.retryAt = PAST;
        }
    }

    void sessionEnded(long now) {
        scheduleRefill(FIRST_REFILL, now);
    }

    /** A node that leads has sent a view. */
    void leaderView(long reportedSpread) {
        subscribed = true;
        spread = Math.min(reportedSpread, MAX_SPREAD);
    }

    boolean isEndpoint(Target target) {
        Address address = addresses.find(target);
        return address != null && address.endpoint;
    }

    /** A former target counts even after its removal, because a session there may outlast it. */
    boolean isMember(Target target) {
        Address address = addresses.find(target);
        return target.former() || (address != null && address.member);
    }

    /** A leader's list of voters has these valid addresses. */
    void members(List<Endpoint> names) {
        addresses.setMembers(names);
        addresses.all.forEach(address -> address.moved = false);
    }

    /** A node at a former address has named the leader. The list of voters may be out of date. */
    void memberNamed(Endpoint name) {
        addresses.addMember(name);
    }

    /** A node that does not lead has sent a view, as an announcement or as the answer to a probe. */
    void followerView(long node, boolean announced, long now) {
        if (search == null) {
            return;
        }

        search.probeAt.put(node, now + INTERVAL);
        if (announced) { // the leader's own announcement comes first, so the client has no session with it
            search.listenUntil = now;
        }
    }

    /** A redirect or a follower's view has named the leader. */
    void leaderNamed(Endpoint name, long now) {
        addresses.addHint(name);
        if (search == null) {
            return;
        }

        search.lastNamed = now;
        if (name.equals(search.leader)) {
            return;
        }

        search.leader = name;
        search.firstNamed = now;
        for (Address address : addresses.all) {
            if (address.target.name().equals(name)) {
                // Some pause remains, or two nodes that name each other would cause a storm.
                address.retryAt = Math.min(address.retryAt, now + FIRST_BACKOFF);
            }
        }
    }

    /** Returns what is due, and considers its dials and lookups started. */
    Plan plan(Status status, long now) {
        // While the leader's session is at a member address, the endpoints still count as lost. So the next search
        // dials the members at once, and the refills keep their pace, to notice soon if an endpoint has been moved.
        List<Session> serving = status.sessions().stream().filter(Session::serves).toList();
        boolean atMember = serving.stream().anyMatch(session -> isMember(session.target()));
        if (search == null && !serving.isEmpty() && !atMember) {
            lostAt = NEVER;
        }

        var plan = new Plan();
        if (!plan.isDue(listensUntil(status), now)) {
            return plan;
        }

        List<Session> sessions = status.sessions();
        boolean refill = now >= refillAt;
        if (refill) {
            plan.resolve.addAll(staleNames(sessions));
            boolean keepsPace = search != null || atMember;
            long pause = keepsPace ? FIRST_REFILL : Math.min(2 * refillPause, LAST_REFILL);
            scheduleRefill(pause, now);
        }
        plan.wakeAt = refillAt;

        for (Address address : addresses.all) {
            if (!address.dialing && plan.isDue(dialAt(address, sessions, refill), now)) {
                address.dialing = true;
                plan.dial.add(address.target);
            }
        }
        for (int i = 0; i < sessions.size(); i++) {
            if (plan.isDue(probeAt(sessions.get(i)), now)) {
                plan.probe.add(i);
            }
        }
        return plan;
    }

    /**
     * Returns until when the search only waits for an announcement. Probes from a whole fleet would delay the election.
     * None comes if only this client has lost its session, so each call keeps two thirds of its time.
     */
    private long listensUntil(Status status) {
        if (search == null || status.urgent() || status.sessions().stream().noneMatch(Session::standsBy)) {
            return PAST;
        }
        return Math.min(search.listenUntil, search.began + (status.deadline() - search.began) / 3);
    }

    /** Returns when a session is due for a probe. */
    private long probeAt(Session session) {
        if (search == null || !session.standsBy() || session.pinged()) {
            return NEVER;
        }

        Address address = addresses.find(session.target()); // it may be a leader that has just redirected a request
        return search.probeAt.getOrDefault(session.node(), address == null ? PAST : address.retryAt);
    }

    /** Returns when an address is due for a handshake. */
    private long dialAt(Address address, List<Session> sessions, boolean refill) {
        if (search == null) {
            boolean due = refill && address.ip != null && lacksStandby(address, sessions);
            return due ? PAST : NEVER;
        }

        if (address.member) {
            if (addresses.all.stream().anyMatch(other -> other.moved)) {
                return NEVER;
            }
            boolean hasStandby = sessions.stream().anyMatch(each -> address.leadsTo(each) && each.standsBy());
            long delay = address.target.former() && !hasStandby ? FORMER_DELAY : MEMBER_DELAY + 2 * spread;
            return Math.max(Math.max(address.retryAt, address.sparedUntil(sessions)), lostAt + delay);
        }

        // A load balancer can lead to the leader although it has led to another node before. There are two signs of
        // one, and the refills cover a load balancer that shows neither.
        if (addresses.isOnlyWayIn(address) || lacksRouteToLeader(address, sessions) || refill) {
            return address.retryAt;
        }
        return Math.max(address.retryAt, address.sparedUntil(sessions));
    }

    private boolean lacksStandby(Address address, List<Session> sessions) {
        // A session at a member address does not count, because the endpoint may lead to another cluster by now.
        boolean connected = sessions.stream().anyMatch(each -> address.leadsTo(each) && !isMember(each.target()));
        return subscribed && address.endpoint && !connected;
    }

    /** Reports whether the named leader can only be reached through another address, such as the given one. */
    private boolean lacksRouteToLeader(Address address, List<Session> sessions) {
        Address named = search.leader == null ? null : addresses.find(new Target(search.leader, 0));
        if (named == null) {
            return false;
        }

        boolean unproven = !named.endpoint && named.node == 0;
        if (search.lastNamed - search.firstNamed < INTERVAL) {
            // The leader may be dead, or about to announce itself. So far, only a client that had to dial goes on.
            return unproven && named.failures > 0 && address.failures > 0;
        }

        boolean leadsToFollower = named.sparedUntil(sessions) == NEVER;
        return unproven || leadsToFollower;
    }

    /** The spread limits a restarted node to a few hundred handshakes a second. */
    private void scheduleRefill(long pause, long now) {
        long mean = pause + 10 * spread;
        refillPause = pause;
        refillAt = now + between(mean / 2, mean * 3 / 2);
    }

    /**
     * Returns the names that a refill looks up. Where the JVM's cache cannot be bypassed, it
     * would keep the old address of a node that is restarting, and give it to the next search. So a name is looked up
     * only if its node is still missing once the cluster is quiet.
     */
    private List<Endpoint> staleNames(List<Session> sessions) {
        if (refillPause < SETTLED_REFILL) {
            return List.of();
        }

        return addresses.all.stream()
                .filter(each -> !each.member)
                .filter(each -> lacksStandby(each, sessions) || addresses.hasShrunk(each))
                .map(each -> each.target.name())
                .distinct()
                .toList();
    }

    private long between(long low, long high) {
        return low + (long) (random.getAsDouble() * (high - low));
    }
}
