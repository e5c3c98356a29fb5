package io.github.holdfastlock;

import io.github.holdfastlock.AddressBook.Address;
import java.net.InetSocketAddress;

/** Chooses the IP for each attempt of a dialer: that of a lookup, or the last known one (last-known-addresses). */
final class Route {
    /** Whether the latest attempt found no leader, or its session broke. The JVM's cache is then bypassed. */
    boolean failed;

    private final Task dialer;
    private final Address address;
    /** The lookup for which the attempt waits, or null. */
    private Resolver.Lookup awaited;
    /** The slow lookup without whose answer the attempt has gone to the last known IP, or null. */
    private Resolver.Lookup overtaken;
    private InetSocketAddress dialed;
    /** From the latest lookup of the name that has ended, whichever dialer started it. */
    private String lookupFailure;

    Route(Task dialer, Address address) {
        this.dialer = dialer;
        this.address = address;
    }

    void recordLookup(Resolver.Lookup lookup) {
        lookupFailure = lookup.failure;
    }

    /**
     * Reports whether a refill had better use the last known IP. The node may be restarting, and a lookup would then
     * put its old address into the JVM's cache. Whether the next search can bypass that is not known in advance.
     */
    boolean lookupMayHideMove() {
        return lookupFailure == null;
    }

    /** Connects the session of a new attempt, or starts the lookup for it. */
    void begin(Session session, boolean skipLookup) {
        overtaken = null;
        if (skipLookup || address.target.former()) {
            connect(session, address.ip);
            return;
        }

        awaited = dialer.engine.connector.resolver.start(address.target.name(), failed);
        awaited.waiters.add(dialer);
        dialer.sleepUntil(awaited.fallbackAt);
    }

    /** Connects the session once its lookup has ended or is slow. It throws if the name does not resolve. */
    void advance(Session session) {
        if (awaited == null) {
            return;
        }

        if (awaited.done) {
            connect(session, resolvedIp());
        } else if (dialer.timedOut(awaited.fallbackAt)) {
            // Silence after a failure must not give a former address the trust of an endpoint again.
            if (lookupFailure != null) {
                throw new UnavailableException(lookupFailure);
            }
            if (address.ip != null) {
                overtaken = awaited;
                connect(session, address.ip);
            }
        }
    }

    boolean awaitsLookup() {
        return awaited != null;
    }

    /** Reports whether a lookup may yet contradict the dialed IP. If so, the dialer is woken when that changes. */
    boolean awaitsVerdict() {
        if (overtaken == null || overtaken.done || dialer.timedOut(overtaken.verdictBy)) {
            return false;
        }

        dialer.sleepUntil(overtaken.verdictBy);
        return true;
    }

    /** Reports whether the name has turned out not to have the dialed IP. Every failure counts as NXDOMAIN. */
    boolean contradicted() {
        boolean answered = overtaken != null && overtaken.done;
        return answered && (overtaken.failure != null || !overtaken.ips.contains(dialed));
    }

    /** Connects another session to the IP of the lookup that has contradicted the first. It throws if there is none. */
    void followVerdict(Session session) {
        awaited = overtaken;
        overtaken = null;
        advance(session);
    }

    private InetSocketAddress resolvedIp() {
        if (awaited.failure != null) {
            throw new UnavailableException(awaited.failure);
        }
        if (address.target.index() >= awaited.ips.size()) {
            throw new UnavailableException("the host name has fewer addresses than before");
        }
        return awaited.ips.get(address.target.index());
    }

    private void connect(Session session, InetSocketAddress ip) {
        session.connect(ip);
        dialed = ip;
        awaited = null;
    }
}
