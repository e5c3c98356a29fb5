package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;

/**
 * Tests the client with the sequences of calls that ShedLock and Spring Integration cause. It runs no adapter: their
 * own tests do. OutageTest makes the same calls in an outage.
 */
class FrameworkCallPatternsTest extends NodeTestBase {
    private static final LockOptions JOB = LockOptions.noWait().withoutRenewal().withLease(Duration.ofMinutes(5));

    private Holder holder(String key) throws InterruptedException {
        return client.holders(key).list().getFirst();
    }

    @Test
    void tryLockFailsWhileAJobRunsAndForItsMinimum() throws Exception {
        client.tryLock("job", JOB).orElseThrow().releaseQuietly(Duration.ZERO);
        HeldLock lock = client.tryLock("job", JOB).orElseThrow();
        assertEquals(Optional.empty(), client.tryLock("job", JOB));
        lock.releaseQuietly(Duration.ofMinutes(3));
        assertEquals(Optional.empty(), client.tryLock("job", JOB));
        assertTrue(holder("job").released());
    }

    @Test
    void renewExtendsTheLeaseAtBothEnds() throws Exception {
        HeldLock lock = client.tryLock("extended", JOB).orElseThrow();
        assertThrows(IllegalArgumentException.class, () -> lock.renew(Duration.ofMillis(2)));
        var longer = lock.renewAsync(Duration.ofHours(1));
        lock.renew(Duration.ofSeconds(1)); // neither replaces nor shortens the other
        longer.get();
        assertTrue(holder("extended").remaining().toMinutes() > 50);
        assertTrue(Duration.ofNanos(lock.hold.validUntil() - Clock.now()).toMinutes() > 50);
        breakLock("extended");
        assertThrows(LockLostException.class, () -> lock.renew(Duration.ofHours(1)));
    }

    @Test
    void aQuietReleaseOnlyWarnsOfALoss() throws Exception {
        try (var warnings = new Warnings()) {
            HeldLock lock = client.tryLock("overrun", JOB).orElseThrow();
            breakLock("overrun");
            lock.releaseQuietly(Duration.ZERO);
            assertEquals(1, warnings.count("lost the lock on \"overrun\""));
        }
    }

    /** Spring's leader initiator locks again and unlocks. After an exception it unlocks and starts over. */
    @Test
    void aLockViewReportsALossAndCanBeLockedAgain() throws Exception {
        Lock role = client.asLock("role", LockOptions.defaults());
        assertTrue(role.tryLock(500, TimeUnit.MILLISECONDS));
        assertTrue(role.tryLock(500, TimeUnit.MILLISECONDS));
        role.unlock();
        try (var rival = node.client()) {
            assertFalse(rival.asLock("role").tryLock(500, TimeUnit.MILLISECONDS));
        }
        client.release("role", holder("role").token(), Duration.ZERO);
        assertThrows(LockLostException.class, () -> role.tryLock(500, TimeUnit.MILLISECONDS));
        assertThrows(LockLostException.class, role::unlock);

        assertTrue(role.tryLock(500, TimeUnit.MILLISECONDS));
        Thread.currentThread().interrupt(); // as its stop method does
        role.unlock();
        assertTrue(Thread.interrupted());
        assertEquals(List.of(), client.holders("role").list());
    }
}
