package io.github.holdfastlock.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.holdfastlock.HoldfastClient;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.UUID;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("adapter")
class HoldfastLockProviderTest {
    private static final Duration WEEK = Duration.ofDays(7);
    private static Process node;
    private static String endpoints;

    private final String name = UUID.randomUUID().toString();
    private HoldfastClient client;

    @BeforeAll
    static void startNode() throws IOException {
        String binary = System.getenv().getOrDefault("HOLDFAST_TEST_BINARY", "../../../../bin/holdfast");
        node = new ProcessBuilder(binary, "dev", "--throwaway").redirectError(ProcessBuilder.Redirect.INHERIT).start();
        endpoints = node.inputReader().readLine().split("[= ]")[1];
    }

    @AfterAll
    static void stopNode() {
        node.destroy();
        node.onExit().join();
    }

    @BeforeEach
    void connect() throws InterruptedException {
        client = HoldfastClient.connect(endpoints);
    }

    @AfterEach
    void close() {
        client.close();
    }

    private LockConfiguration job(Duration atMost, Duration atLeast) {
        return new LockConfiguration(Instant.now(), name, atMost, atLeast);
    }

    private long minutesLeft() throws InterruptedException {
        return client.holders("jobs/" + name).list().get(0).remaining().plusSeconds(30).toMinutes();
    }

    @Test
    void renewingKeepsTheLeaseShort() throws InterruptedException {
        LockProvider provider = HoldfastLockProvider.renewing(client, "jobs/");
        for (Duration atMost : new Duration[] {Duration.ofHours(12), WEEK}) {
            SimpleLock lock = provider.lock(job(atMost, Duration.ZERO)).orElseThrow();
            assertEquals(4, minutesLeft());
            SimpleLock extended = lock.extend(atMost, Duration.ZERO).orElseThrow();
            assertEquals(4, minutesLeft());
            extended.unlock();
        }
    }

    @Test
    void theMinimumOutlastsTheWorkerAndTheJob() throws InterruptedException {
        LockProvider provider = HoldfastLockProvider.renewing(client, "jobs/");
        LockConfiguration job = job(WEEK, Duration.ofMinutes(10));
        SimpleLock lock = provider.lock(job).orElseThrow();
        assertEquals(10, minutesLeft());
        lock.unlock();
        assertEquals(10, minutesLeft());
        assertTrue(provider.lock(job).isEmpty());
    }

    @Test
    void expiringNeverShortensTheLease() throws InterruptedException {
        LockProvider provider = HoldfastLockProvider.expiring(client, "jobs/");
        assertThrows(LockException.class, () -> provider.lock(job(WEEK, Duration.ZERO)));
        SimpleLock lock = provider.lock(job(Duration.ofMinutes(10), Duration.ZERO)).orElseThrow();
        assertEquals(10, minutesLeft());
        lock.unlock();
    }
}
