package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** What must end in time counts every suspend. What must last long enough counts only the time that surely passed. */
@Tag("server")
@Timeout(120)
class HoldTimesTest {
    private static final Duration HOUR = Duration.ofHours(1);
    private static final LockOptions LONG = LockOptions.defaults().withLease(Duration.ofHours(10));

    private final Clock real = Clock.system;
    /** How far the machine's other clocks have moved away from System.nanoTime. */
    private volatile Shift shift;

    private record Shift(Duration wall, Duration uptime) { }

    private record Case(String name, boolean hasUptime, Shift shift, boolean countsAsSuspend) { }

    private void simulateMachine(boolean hasUptime) {
        shift = new Shift(Duration.ZERO, Duration.ZERO);
        Clock.system = new Clock(System::nanoTime, () -> (System.nanoTime() + shift.wall.toNanos()) / MILLI,
                () -> hasUptime ? System.nanoTime() + shift.uptime.toNanos() : PAST);
    }

    @AfterEach
    void restoreClock() {
        Clock.system = real;
    }

    @TestFactory
    Stream<DynamicTest> onlyTheLeaseAndTheMaximumCountASuspend() {
        var suspend = new Shift(HOUR, HOUR);
        var forward = new Shift(HOUR, Duration.ZERO);
        var back = new Shift(HOUR.negated(), Duration.ZERO);
        return DynamicTest.stream(Stream.of(
                new Case("a suspend", true, suspend, true),
                new Case("a step forward", true, forward, false),
                new Case("a step back", true, back, false),
                new Case("a suspend and a step back", true, new Shift(HOUR.negated(), HOUR), true),
                new Case("a suspend or a step forward, without an uptime", false, forward, true),
                new Case("a step back, without an uptime", false, back, false)), Case::name, this::holdThrough);
    }

    private void holdThrough(Case event) throws Exception {
        simulateMachine(event.hasUptime);
        try (var node = new Node(); var client = node.client()) {
            HeldLock lease = client.lock("lease", LONG.withLease(Duration.ofMinutes(30)).withoutRenewal());
            HeldLock maximum = client.lock("maximum", LONG.atMost(Duration.ofMinutes(30)));
            HeldLock minimum = client.lock("minimum", LONG.atLeast(Duration.ofMinutes(30)));

            shift = event.shift;
            assertEquals(!event.countsAsSuspend, lease.isHeld());
            assertEquals(!event.countsAsSuspend, maximum.isHeld());
            minimum.release();
            assertTakenForHalfAnHour(client, "minimum");

            // Hold times that start after the event are not longer for it.
            client.lock("later", LONG.withLease(Duration.ofMinutes(1)).atLeast(Duration.ofMinutes(30))).release();
            assertTakenForHalfAnHour(client, "later");
            client.lock("delay", LONG).release(Duration.ofMinutes(30));
            assertTakenForHalfAnHour(client, "delay");
            client.release("token", client.lock("token", LONG).token(), Duration.ofMinutes(30));
            assertTakenForHalfAnHour(client, "token");
            client.lock("plain", LONG).release();
            assertEquals(List.of(), client.holders("plain").list());
        }
    }

    @Test
    void aStepDoesNotShortenTheDelayOfARepeatedRelease(@TempDir Path dir) throws Exception {
        simulateMachine(false);
        try (var node = new DurableNode(dir); var client = node.client()) {
            HeldLock lock = client.lock("delayed", LONG);
            node.kill();
            CompletableFuture<Void> release = lock.releaseAsync(Duration.ofMinutes(30));
            shift = new Shift(HOUR, Duration.ZERO);
            node.start();

            release.exceptionally(_ -> null).join();
            Node.eventually(() -> client.holders("delayed").list().stream().allMatch(Holder::released));
            assertTakenForHalfAnHour(client, "delayed");
        }
    }

    private static void assertTakenForHalfAnHour(HoldfastClient client, String key) throws InterruptedException {
        List<Holder> holders = client.holders(key).list();
        assertFalse(holders.isEmpty(), key + " is free");
        long minutes = holders.getFirst().remaining().toMinutes();
        assertTrue(minutes >= 27 && minutes <= 30, key + " is taken for " + minutes + " minutes");
    }
}
