package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.URL;
import java.net.URLClassLoader;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

class HostLookupTest {
    private static final String OLD = "127.0.0.1";
    private static final String NEW = "127.0.0.2";

    private final CachedDns dns = new CachedDns(OLD);
    private HostLookup host = dns.host("node.test");

    private String at(long second, boolean bypassCache) throws UnknownHostException {
        dns.now = second * SECOND;
        return host.addresses(bypassCache)[0].getHostAddress();
    }

    /** Moves the name every second, and returns the greatest age of an answer in seconds. None may go back in time. */
    private static int greatestAge(String name, long lifetime) throws UnknownHostException {
        var moving = new CachedDns(null);
        moving.lifetime = lifetime;
        HostLookup lookup = moving.host(name);
        int previous = 0;
        int greatest = 0;
        for (; moving.now < 120 * SECOND; moving.now += SECOND / 10) {
            int second = (int) (moving.now / SECOND);
            moving.ip = "127.0.0." + second;
            int answer = lookup.addresses(true)[0].getAddress()[3];
            assertTrue(answer >= previous, name + " went back at " + second + " s");
            previous = answer;
            greatest = Math.max(greatest, second - answer);
        }
        assertTrue(moving.queries.size() <= 124, "one variant a second, and the name itself every 30 s");
        assertTrue(Set.copyOf(moving.queries).size() <= 32);
        assertTrue(moving.queries.stream().allMatch(name::equalsIgnoreCase));
        return greatest;
    }

    @Test
    void theAgeOfAnAnswerDependsOnTheNumberOfLetters() throws Exception {
        var limits = Map.of("Holdfast-0.holdfast.default.svc.cluster.local.", 1, "node1", 3, "db1", 11, "n1", 30);
        for (String name : limits.keySet()) {
            assertTrue(greatestAge(name, 30 * SECOND) <= limits.get(name), name);
            assertTrue(greatestAge(name, 50 * SECOND) <= 50, name);
        }
    }

    @Test
    void theCacheIsBypassedOnlyOnRequestAndTheLatestAnswerWins() throws Exception {
        assertEquals(OLD, at(0, false));
        dns.ip = NEW;
        assertEquals(OLD, at(2, false));
        assertEquals(NEW, at(3, true));
        assertEquals(NEW, at(4, false));
        dns.ip = OLD;
        assertEquals(OLD, at(31, false));
    }

    @Test
    void aCachedFailureHidesNoAnswer() throws Exception {
        dns.ip = null;
        assertThrows(UnknownHostException.class, () -> at(0, false));
        dns.ip = NEW;
        assertEquals(NEW, at(1, true));
        assertEquals(NEW, at(1, false));
        dns.ip = null;
        Node.fails(UnknownHostException.class, "node.test", () -> at(2, true));
    }

    @Test
    void aCaseSensitiveServerCausesNoFailure() throws Exception {
        dns.knowsOnlyLowerCase = true;
        assertEquals(OLD, at(0, true));
        dns.ip = NEW;
        assertEquals(OLD, at(30, true));
        assertEquals(NEW, at(31, true));
    }

    @Test
    void onlyANameInDnsIsVaried() throws Exception {
        List<String> names = List.of("10.0.0.1", "fe80::1%eth0", "overridden.test");
        for (String name : names) {
            dns.allowsVariants = !name.startsWith("overridden");
            host = dns.host(name);
            at(0, true);
            at(5, true);
        }
        assertEquals(names, dns.queries);
    }

    private FutureTask<String> startAt(long second) {
        var lookup = new FutureTask<>(() -> at(second, true));
        Workers.daemon("lookup", lookup).start();
        return lookup;
    }

    @Test
    void aSlowVariantHoldsUpNoOtherClientAndReplacesNoLaterAnswer() throws Exception {
        at(0, false);
        var silence = new CompletableFuture<Void>();
        dns.silence = silence;
        FutureTask<String> slow = startAt(2);
        Node.eventually(() -> silence.getNumberOfDependents() > 0);
        try {
            assertEquals(OLD, startAt(4).get(10, TimeUnit.SECONDS));

            dns.silence = CompletableFuture.completedFuture(null);
            dns.ip = NEW;
            assertEquals(NEW, at(31, false));
            dns.ip = OLD; // what the delayed reply says
        } finally {
            silence.complete(null);
        }
        assertEquals(NEW, slow.get());
    }

    @Test
    void aCacheWithoutExpiryIsNotBypassed() {
        try {
            for (int seconds : List.of(-1, 60)) {
                System.setProperty("sun.net.inetaddr.ttl", Integer.toString(seconds));
                assertEquals(seconds > 0, new JvmNameService().allowsVariants("node.test"));
            }
        } finally {
            System.clearProperty("sun.net.inetaddr.ttl");
        }
    }

    @Test
    void aResolverOfTheContextClassLoaderIsNotBypassed(@TempDir Path dir) throws Exception {
        Path services = Files.createDirectories(dir.resolve("META-INF/services"));
        Files.writeString(services.resolve("java.net.spi.InetAddressResolverProvider"), "example.Resolver");

        try (var loader = new URLClassLoader(new URL[] {dir.toUri().toURL()})) {
            var allowed = new FutureTask<>(() -> new JvmNameService().allowsVariants("node.test"));
            Thread thread = Workers.daemon("lookup", allowed);
            thread.setContextClassLoader(loader);
            thread.start();
            assertFalse(allowed.get());
        }
    }

    @Test
    @EnabledOnOs({OS.LINUX, OS.MAC})
    void theJvmReturnsTheSameObjectsFromItsCache() throws Exception {
        var jvm = new JvmNameService();
        InetAddress first = jvm.lookUp("localhost")[0];
        InetAddress second = jvm.lookUp("localhost")[0];
        assertTrue(first == second || second == jvm.lookUp("localhost")[0]); // the entry may expire once
        assertFalse(jvm.allowsVariants("localhost"));
        assertTrue(jvm.allowsVariants("node.test"));
    }
}
