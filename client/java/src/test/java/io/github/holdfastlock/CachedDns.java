package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/** A DNS server with one record, behind a cache that works like the JVM's, in virtual time. */
final class CachedDns implements HostLookup.NameService {
    /** The spellings that have reached the server. */
    final List<String> queries = new CopyOnWriteArrayList<>();
    volatile long now;
    /** Null for NXDOMAIN. */
    volatile String ip;
    /** The server is silent until this completes. */
    volatile CompletableFuture<Void> silence = CompletableFuture.completedFuture(null);
    long lifetime = 30 * SECOND;
    boolean knowsOnlyLowerCase;
    boolean allowsVariants = true;

    private final Map<String, Entry> cache = new ConcurrentHashMap<>();

    private record Entry(InetAddress address, long expiresAt) { }

    CachedDns(String ip) {
        this.ip = ip;
    }

    HostLookup host(String name) {
        return new HostLookup(name, this, () -> now);
    }

    @Override
    public InetAddress[] lookUp(String host) throws UnknownHostException {
        Entry entry = cache.get(host);
        if (entry == null || now > entry.expiresAt) {
            queries.add(host);
            silence.join();
            String answer = knowsOnlyLowerCase && host.matches(".*[A-Z].*") ? null : ip;
            entry = answer == null ? new Entry(null, now + 10 * SECOND)
                    : new Entry(InetAddress.getByName(answer), now + lifetime);
            cache.put(host, entry);
        }
        if (entry.address == null) {
            throw new UnknownHostException(host);
        }
        return new InetAddress[] {entry.address};
    }

    @Override
    public boolean allowsVariants(String host) {
        return allowsVariants;
    }
}
