package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;

import java.lang.System.Logger.Level;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Runs a client's lookups on workers, one at a time for each name, and reports their results to the connector. */
final class Resolver {
    /** How long to wait for DNS before dialing the last known address, which may belong to another host by now. */
    private static final long DNS_FALLBACK_DELAY = 300 * MILLI;
    /** How much longer a lookup gets if that address presents another cluster ID. */
    private static final long DNS_VERDICT_DELAY = 2000 * MILLI;
    private static final int MAX_IPS_PER_NAME = 32;

    private final Engine engine;
    private final Map<Endpoint, Lookup> running = new HashMap<>();

    /** One lookup. A worker sets its result, which the loop reads only once it is done. */
    static final class Lookup {
        final Endpoint name;
        final long fallbackAt = Clock.now() + DNS_FALLBACK_DELAY;
        final long verdictBy = fallbackAt + DNS_VERDICT_DELAY;
        /** The tasks to wake when it is done. */
        final Set<Task> waiters = new HashSet<>();
        boolean done;

        /** The sorted addresses, unless there is a failure. */
        List<InetSocketAddress> ips;
        String failure;

        private Lookup(Endpoint name) {
            this.name = name;
        }
    }

    Resolver(Engine engine) {
        this.engine = engine;
    }

    /** Starts a lookup of the name, or returns the one that is running. */
    Lookup start(Endpoint name, boolean bypassCache) {
        if (!running.containsKey(name)) {
            var lookup = new Lookup(name);
            engine.workers.executeLookup(() -> run(lookup, bypassCache));
            running.put(name, lookup);
        }
        return running.get(name);
    }

    /** Forgets the running lookups, because a shortage may have kept one from reporting its end. */
    void recovered() {
        running.clear();
    }

    private void run(Lookup lookup, boolean bypassCache) {
        try {
            resolve(lookup, bypassCache);
            engine.loop.submit(() -> finish(lookup));
        } catch (Error e) {
            engine.loop.fault = e;
        }
    }

    private void resolve(Lookup lookup, boolean bypassCache) {
        try {
            HostLookup host = engine.config.hosts().apply(lookup.name.host());
            lookup.ips = Arrays.stream(host.addresses(bypassCache))
                    .sorted((a, b) -> Arrays.compareUnsigned(a.getAddress(), b.getAddress()))
                    .limit(MAX_IPS_PER_NAME)
                    .map(ip -> new InetSocketAddress(ip, lookup.name.port()))
                    .toList();
        } catch (UnknownHostException e) {
            lookup.failure = "cannot resolve " + e.getMessage();
            engine.workers.log(Level.DEBUG, lookup.failure);
        } catch (RuntimeException | LinkageError e) {
            lookup.failure = "cannot resolve " + lookup.name.host() + ": " + e;
        }
    }

    private void finish(Lookup lookup) {
        lookup.done = true;
        lookup.waiters.forEach(Task::wake);

        if (running.get(lookup.name) == lookup) {
            engine.connector.recordLookup(lookup);
            running.remove(lookup.name);
        }
    }
}
