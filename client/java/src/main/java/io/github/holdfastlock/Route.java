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
                connect(session, address.ip);
            }
        }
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
        awaited = null;
    }
}
