package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.SECOND;

import io.github.holdfastlock.AddressBook.Address;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.StringTokenizer;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Supplies the client with sessions. It starts the I/O, and leaves the decisions to three parts: the finder says when
 * to dial, the verifier which nodes to accept, and the diagnosis when to give up.
 */
final class Connector extends Task {
    /** How long after its start an acquire or a watch is still expected to be answered promptly. */
    static final long RECENT_CALL = SECOND;
    /** The end of a call does not wake this task, which keeps calls cheap, so a search checks that it is needed. */
    private static final long POLL = 50 * MILLI;

    final Finder finder;
    final Resolver resolver;
    final Verifier verifier;
    final Diagnosis diagnosis;

    private final Map<Target, Dialer> dialers = new LinkedHashMap<>();
    /** The epoch in the latest announcement by a follower. */
    private long announcedEpoch;

    // The search in progress, and what its calls have asked for.
    private long searchBegan;
    private boolean urgent;
    private long deadline;
    /** Whether the search may go on without calls. See {@link #outlastsCalls}. */
    private boolean mayOutlast;

    Connector(Engine engine) {
        super(engine);
        finder = new Finder(engine.config.endpoints(), () -> ThreadLocalRandom.current().nextDouble());
        resolver = new Resolver(engine);
        verifier = new Verifier(engine, dialers.values());
        diagnosis = new Diagnosis(dialers.values());
        syncDialers();
    }

    /** Starts a search, or adds a call to the one that is running. */
    void beginSearch(boolean prompt, long sendUntil) {
        if (!finder.searching()) {
            dialers.values().forEach(Dialer::reset);
            searchBegan = Clock.now();
            // The announcement that the search would listen for may have caused it.
            urgent = engine.sessions.reached() && engine.sessions.latest.term.before(announcedEpoch);
            deadline = NEVER;
            mayOutlast = !engine.sessions.reached();
            finder.beginSearch(searchBegan);
        }

        urgent |= prompt;
        deadline = Math.min(deadline, sendUntil);
        wake();
    }

    /** Reports whether a search is running, and was already at the given time. */
    boolean searchingSince(long time) {
        return finder.searching() && searchBegan <= time;
    }

    /**
     * Reports whether the search goes on even if no call waits. A client whose calls all wait less than connecting
     * takes would otherwise discard every leader that it finds. That applies only until the first leader, because a
     * later search could move an idle client to another cluster.
     */
    boolean outlastsCalls() {
        if (!finder.searching() || !mayOutlast || engine.closing()) {
            return false;
        }

        // A dial includes its lookup, and a leader's wait for the other endpoints.
        long until = searchBegan + Finder.INTERVAL + engine.config.connectTimeout();
        return finder.dialing() && Clock.now() < until;
    }

    /** Keeps this search from outlasting its calls. */
    void endSearchWithCalls() {
        mayOutlast = false;
    }

    @Override
    void step() {
        long now = Clock.now();
        if (!engine.needsLeader()) {
            finder.endSearch(now);
            if (engine.closing() && engine.holds.isEmpty()) { // renewals still need their standby sessions
                return;
            }
        }

        var kept = new ArrayList<Session>();
        var described = new ArrayList<Finder.Session>();
        for (Session session : engine.sessions.open) {
            if (!session.draining) {
                kept.add(session);
                described.add(describe(session));
            }
        }
        Plan plan = finder.plan(new Finder.Status(described, urgent, deadline), now);

        for (int index : plan.probe) {
            kept.get(index).ping();
        }
        for (Target target : plan.dial) {
            // Only the current address of an endpoint can tell a client at a member that the name has been moved.
            boolean maySkipLookup = !finder.searching() && sessionsAtMembers().isEmpty();
            dialers.get(target).start(maySkipLookup);
        }
        for (Endpoint name : plan.resolve) {
            resolver.start(name, true); // one of its nodes is missing
        }

        sleepUntil(finder.searching() ? Math.min(plan.wakeAt, now + POLL) : plan.wakeAt);
    }

    private static Finder.Session describe(Session session) {
        boolean standby = !session.promoted;
        long silentSince = session.suspected() ? session.suspectedAt() : NEVER;
        return new Finder.Session(
                session.target, session.term.node(), standby, session.pingUnanswered(), silentSince, session.roundTrip);
    }

    /** Passes the result of a lookup to the finder and to the name's dialers (last-known-addresses). */
    void recordLookup(Resolver.Lookup lookup) {
        if (lookup.failure == null) {
            finder.resolved(lookup.name, lookup.ips, Clock.now());
        } else if (verifier.cluster.hasId()) {
            // The JVM reports every failure as UnknownHostException, so each counts as NXDOMAIN.
            finder.notFound(lookup.name);
        }

        syncDialers();
        for (Dialer dialer : dialers.values()) {
            if (dialer.name.equals(lookup.name)) {
                dialer.route.recordLookup(lookup);
            }
        }
        wake();
    }

    /** Keeps one dialer for each of the finder's addresses. */
    private void syncDialers() {
        dialers.values().removeIf(dialer -> !finder.addresses().contains(dialer.address));
        for (Address address : finder.addresses()) {
            if (!dialers.containsKey(address.target)) {
                Dialer first = dialers.get(new Target(address.target.name(), 0));
                boolean sharesReferral = first != null && !address.target.former();
                var referral = sharesReferral ? first.referral : new Verifier.Referral();
                dialers.put(address.target, new Dialer(engine, address, referral));
            }
        }
    }

    /** Takes back the dials that a shortage has kept from starting. */
    void recovered() {
        resolver.recovered();
        syncDialers();
        for (Dialer dialer : dialers.values()) {
            if (!dialer.dialing()) {
                finder.dialEnded(dialer.address.target, 0);
            }
        }
        wake();
    }

    void wakeDialers() {
        dialers.values().forEach(Task::wake);
    }

    /** Handles a redirect, or a view from a node that does not lead, on an open session. */
    void redirected(Session session, Reply reply) {
        Dialer source = dialers.get(session.target);
        if (source != null) {
            source.recordAttempt(session.peer);
            source.error = Diagnosis.notLeader(session);
        }

        if (reply instanceof Reply.View view) {
            boolean announced = view.owner() == Wire.STANDBY_OWNER;
            if (announced) {
                announcedEpoch = view.epoch();
            }
            finder.followerView(session.term.node(), announced, Clock.now());
        } else {
            finder.failed(session.target, Clock.now());
        }

        recordRedirect(session);
    }

    /** Notes the leader that a node has named, if any. */
    void recordRedirect(Session session) {
        wake();
        if (session.moved.isEmpty()) {
            return;
        }

        Endpoint name;
        try {
            name = Endpoint.parse(session.moved);
        } catch (IllegalArgumentException e) {
            engine.workers.log(Level.WARNING, session.address + " sent an invalid redirect: " + e.getMessage());
            return;
        }

        // The client would stay at an ordinary address even after the missing name has returned with another cluster.
        if (session.target.former()) {
            finder.memberNamed(name);
            syncDialers();
        }
        if (finder.isMember(session.target) && finder.isMember(new Target(name, 0))) {
            return; // the leader's address remains a member address, for leaveMembers
        }

        finder.leaderNamed(name, Clock.now());
        syncDialers();

        Dialer named = dialers.get(new Target(name, 0));
        if (named != null && !name.equals(session.address)) { // a redirect to itself is no referral
            named.referral.cluster = session.peer;
        }
    }

    /** Notes the voters that the node of a session has listed. Each is trusted as if it had redirected there. */
    void recordMembers(Session session) {
        var names = new ArrayList<Endpoint>();
        var list = new StringTokenizer(session.members);
        while (list.hasMoreTokens()) {
            try {
                names.add(Endpoint.parse(list.nextToken()));
            } catch (IllegalArgumentException _) {
                // The other addresses are still of use, and a member is never the subject of an error.
            }
        }

        finder.members(names);
        syncDialers();
        for (Dialer dialer : dialers.values()) {
            if (dialer.address.member && !dialer.address.target.former()) {
                dialer.referral.cluster = session.peer;
            }
        }
        wake();
    }

    /**
     * Gives up the sessions at member addresses if a connection to an endpoint leads to the same leader, or to another
     * cluster. A client that stayed there after a load balancer was moved would take keys from one cluster while new
     * processes take them from the other.
     */
    void leaveMembers(Session session) {
        boolean atEndpoint = engine.sessions.open.stream().anyMatch(each -> finder.isEndpoint(each.target));
        boolean moved = verifier.replaces(session.peer) && !atEndpoint;
        finder.setMoved(session.target, moved);
        if (moved) {
            // Draining would leave the acquires in the queues of the previous cluster.
            for (Session each : sessionsAtMembers()) {
                each.close(new UnavailableException("the endpoint " + session.address + " belongs to " + session.peer));
            }
            return;
        }

        for (Session each : sessionsAtMembers()) {
            if (session.leads() && each.term.node() == session.term.node()) {
                each.drain();
            }
        }
    }

    private List<Session> sessionsAtMembers() {
        return engine.sessions.open.stream().filter(session -> finder.isMember(session.target)).toList();
    }

    /** Ends the search, because a session takes calls now. */
    void promoted() {
        finder.endSearch(Clock.now());
        wake();
    }

    /** Forgets the names that nodes of an earlier cluster have given. */
    void clusterReplaced(Identity current) {
        for (Dialer dialer : dialers.values()) {
            boolean givenByNode = !dialer.address.endpoint && !dialer.address.target.former();
            if (givenByNode && !dialer.referral.cluster.id().equals(current.id())) {
                finder.forget(dialer.name);
            }
        }
        syncDialers();
    }

    void sessionEnded(Session session, boolean broken) {
        finder.sessionEnded(Clock.now());
        if (broken) {
            finder.failed(session.target, Clock.now());
            Dialer dialer = dialers.get(session.target);
            if (dialer != null) {
                dialer.route.failed = true;
            }
        }
        wake();
    }
}
