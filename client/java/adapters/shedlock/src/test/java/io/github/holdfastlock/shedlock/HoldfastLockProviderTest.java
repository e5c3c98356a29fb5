package io.github.holdfastlock.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.IndeterminateException;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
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
    private static final Duration SHORT_HOLD = Duration.ofSeconds(1);
    private static Process node;
    private static String endpoints;

    private final String name = UUID.randomUUID().toString();
    private HoldfastClient client;
    private Proxy proxy;
    private HoldfastClient proxiedClient;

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
    void close() throws IOException {
        client.close();
        if (proxy != null) {
            proxiedClient.close();
            proxy.close();
        }
    }

    /** Returns the provider of another worker, whose first attempt is indeterminate. */
    private LockProvider interruptedWorker(Proxy.Hook beforeAcquire) throws IOException {
        proxy = new Proxy(endpoints, beforeAcquire);
        proxiedClient = HoldfastClient.connect(proxy.endpoint());
        return HoldfastLockProvider.renewing(proxiedClient, "jobs/");
    }

    private SimpleLock win(LockConfiguration job) {
        return HoldfastLockProvider.renewing(client, "jobs/").lock(job).orElseThrow();
    }

    private void awaitFreeKey() throws InterruptedException {
        client.lock("jobs/" + name).release();
    }

    private LockConfiguration job(Duration atMost, Duration atLeast) {
        return new LockConfiguration(Instant.now(), name, atMost, atLeast);
    }

    private long minutesLeft() throws InterruptedException {
        return client.holders("jobs/" + name).list().getFirst().remaining().plusSeconds(30).toMinutes();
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
    void aTickRunsAfterAFailover() throws IOException, InterruptedException {
        SimpleLock lock = interruptedWorker(_ -> { }).lock(job(WEEK, Duration.ofMinutes(10))).orElseThrow();
        assertEquals(List.of(0, 0), proxy.waits);
        lock.unlock();
        assertEquals(10, minutesLeft());
    }

    @Test
    void theLastAttemptWaitsForTheReleaseOfAnUnseenGrant() throws IOException, InterruptedException {
        var unseen = client.lock("jobs/" + name);
        LockProvider worker = interruptedWorker(attempt -> {
            if (attempt == 3) {
                unseen.release();
            }
        });

        worker.lock(job(WEEK, Duration.ofMinutes(10))).orElseThrow().unlock();
        int lastWait = proxy.waits.get(2);
        assertEquals(List.of(0, 0, lastWait), proxy.waits);
        assertTrue(lastWait > 0 && lastWait <= 1000, "waited for " + lastWait + " ms");
    }

    @Test
    void anOrdinarySkipIsOneImmediateAttempt() throws IOException {
        LockProvider worker = interruptedWorker(_ -> { });
        LockConfiguration job = job(WEEK, Duration.ofMinutes(10));
        worker.lock(job).orElseThrow().unlock();
        assertEquals(Optional.empty(), worker.lock(job));
        assertEquals(List.of(0, 0, 0), proxy.waits);
    }

    @Test
    void aCutOffWinnerIsNotRepeated() throws IOException, InterruptedException {
        LockConfiguration job = job(WEEK, Duration.ofMinutes(2));
        HoldfastLockProvider.expiring(client, "jobs/").lock(job(Duration.ofMinutes(2), Duration.ofMinutes(2)))
                .orElseThrow(); // it is neither renewed nor released
        assertEquals(Optional.empty(), interruptedWorker(_ -> { }).lock(job));
        assertEquals(2, minutesLeft());
    }

    @Test
    void withoutAMinimumThereIsNoRetry() throws IOException {
        LockConfiguration job = job(WEEK, Duration.ZERO);
        win(job).unlock();
        assertSkippedAsIndeterminate(interruptedWorker(_ -> { }), job);
        assertEquals(List.of(0), proxy.waits);
    }

    @Test
    void aHoldThatEndsDuringTheOutageIsNotRepeated() throws IOException {
        LockConfiguration job = job(WEEK, SHORT_HOLD);
        LockProvider worker = interruptedWorker(_ -> Thread.sleep(SHORT_HOLD));
        win(job).unlock();
        assertSkippedAsIndeterminate(worker, job);
        assertEquals(List.of(0), proxy.waits);
    }

    @Test
    void aLongRunThatEndsDuringTheRetryIsNotRepeated() throws IOException {
        LockConfiguration job = job(WEEK, SHORT_HOLD);
        SimpleLock running = win(job);
        LockProvider worker = interruptedWorker(attempt -> {
            if (attempt == 2) {
                Thread.sleep(SHORT_HOLD);
                running.unlock();
            }
        });
        assertSkippedAsIndeterminate(worker, job);
    }

    /** The worker's tick begins half a hold after the winner's, so its grant comes well within its own hold. */
    @Test
    void aClockThatIsBehindCausesNoRepeat() throws IOException, InterruptedException {
        long halfHold = SHORT_HOLD.toMillis() / 2;
        LockConfiguration job = job(WEEK, SHORT_HOLD);
        LockProvider worker = interruptedWorker(attempt -> {
            if (attempt == 2) {
                Thread.sleep(halfHold);
                awaitFreeKey();
            }
        });

        win(job).unlock();
        Thread.sleep(halfHold);
        assertSkippedAsIndeterminate(worker, job);
        awaitFreeKey(); // a grant that was not released would be renewed forever
    }

    private static void assertSkippedAsIndeterminate(LockProvider worker, LockConfiguration job) {
        LockException skipped = assertThrows(LockException.class, () -> worker.lock(job));
        assertInstanceOf(IndeterminateException.class, skipped.getCause());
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
