package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** A client with one host name, whose DNS fails (last-known-addresses). */
class ResolverTest extends NodeTestBase {
    private final CachedDns dns = new CachedDns("127.0.0.1");
    private final Semaphore connections = new Semaphore(0);
    private HoldfastClient named;
    private Engine engine;

    private void connect(String name) throws InterruptedException {
        HostLookup host = dns.host(name);
        HostLookup unreachable = new CachedDns(null).host("member");
        var endpoints = List.of(new Endpoint(name, Endpoint.parse(node.endpoint).port()));
        var hooks = new Hooks() {
            @Override
            public void connected(String address) {
                connections.release();
            }
        };
        named = new HoldfastClient(new Config(endpoints, each -> each.equals(name) ? host : unreachable,
                () -> Config.Tls.NONE, () -> null, new byte[0], "", 20 * SECOND, false, hooks));
        try (HeldLock lock = named.lock("resolver")) {
            engine = lock.hold.engine;
        }
    }

    @AfterEach
    void disconnect() {
        dns.silence.complete(null);
        named.close();
    }

    private void breakSessionAfter(long seconds) {
        CompletableFuture.runAsync(() -> {
            dns.now += seconds * SECOND;
            engine.sessions.latest.close(new UnavailableException("reset"));
        }, engine.loop::submit).join();
    }

    private void refillNow() {
        engine.loop.submit(() -> {
            engine.connector.finder.sessionEnded(Clock.PAST);
            engine.connector.step();
        });
    }

    private Target reconnectAfter(long seconds) throws InterruptedException {
        breakSessionAfter(seconds);
        named.lock("resolver").close();
        return engine.sessions.latest.target;
    }

    @Test
    void oneSlowLookupHoldsUpNeitherConnectionsNorTheClose() throws Exception {
        connect("node.test");
        dns.silence = new CompletableFuture<>();
        assertFalse(reconnectAfter(31).former());
        assertFalse(reconnectAfter(31).former());
        try (var warnings = new Warnings()) {
            named.close();
            assertEquals(0, warnings.count("outlives the client"));
        }
    }

    @Test
    void anAddressIsFormerFromAFailureUntilTheNextAnswer() throws Exception {
        connect("node.test");
        dns.ip = null;
        assertTrue(reconnectAfter(31).former());
        dns.silence = new CompletableFuture<>();
        assertTrue(reconnectAfter(31).former());
        // Let the attempt at the name's own address end. If it connects, its session replaces the current one.
        var own = engine.connector.finder.addresses().getFirst();
        refillNow();
        Node.eventually(() -> CompletableFuture.supplyAsync(() -> !own.dialing, engine.loop::submit).join());
        assertTrue(engine.sessions.latest.target.former());

        dns.ip = "127.0.0.1";
        dns.silence.complete(null);
        Node.eventually(() -> !reconnectAfter(0).former());
    }

    @Test
    void aFormerAddressTrustsOnlyTheAcceptedClusterAndItsEndpointOutlastsThat() throws Exception {
        connect("node.test");
        dns.ip = null;
        Target former = reconnectAfter(31);
        CompletableFuture.runAsync(() -> {
            Connector connector = engine.connector;
            var address = connector.finder.addresses().stream().filter(each -> each.target.equals(former)).findAny();
            var recovered = new Identity(connector.verifier.cluster.name(), "another");
            var dialer = new Dialer(engine, address.orElseThrow(), new Verifier.Referral());
            assertThrows(WrongClusterException.class, () -> connector.verifier.check(dialer, recovered));
            assertThrows(WrongClusterException.class, () -> connector.verifier.check(dialer, Identity.NONE));

            connector.clusterReplaced(recovered);
            assertTrue(connector.finder.isEndpoint(new Target(former.name(), 0)));
        }, engine.loop::submit).join();
    }

    @Test
    void aLeaderThatIsNamedAtAFormerAddressIsAMember() throws Exception {
        connect("node.test");
        CompletableFuture.runAsync(() -> {
            for (boolean former : List.of(true, false)) {
                var target = new Target(engine.sessions.latest.address, 0, former);
                var follower = new Session(engine, target, engine.connector);
                follower.moved = "unlisted.test";
                engine.connector.recordRedirect(follower);
                assertEquals(former, engine.connector.finder.isMember(new Target(Endpoint.parse(follower.moved), 0)));
            }
        }, engine.loop::submit).join();
    }

    @Test
    void aRefillPutsNoOldAddressIntoTheCache() throws Exception {
        dns.knowsOnlyLowerCase = true;
        connect("node.test");
        dns.queries.clear();
        breakSessionAfter(31);
        refillNow();
        connections.acquire(2);
        assertEquals(List.of(), dns.queries);
    }

    @Test
    void aSearchBypassesTheCacheAfterASessionHasBroken() throws Exception {
        connect("node.test");
        reconnectAfter(2);
        Node.eventually(() -> dns.queries.stream().anyMatch(query -> !"node.test".equals(query)));
    }
}
