package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import org.junit.jupiter.api.Test;

/** A renewal by token that names no lease (own-lease). */
class OwnLeaseTest extends NodeTestBase {
    private static final Duration LEASE = Duration.ofMinutes(10);
    private static final LockOptions SHARED = LockOptions.defaults().shared().withoutRenewal();

    @Test
    void itRenewsForTheLeaseOfThatGrant() throws Exception {
        client.lock("own", SHARED.withLease(Duration.ofHours(1)));
        long token = client.lock("own", SHARED.withLease(LEASE)).token();
        Thread.sleep(50);

        long began = System.nanoTime();
        client.renew("own", token);
        Duration left = client.holders("own").list().getLast().remaining();
        Duration atLeast = LEASE.minusNanos(System.nanoTime() - began).minusMillis(10);
        assertTrue(left.compareTo(atLeast) >= 0 && left.compareTo(LEASE) <= 0, left + " is left");
    }

    @Test
    void aGrantThatHasEndedIsNotHeld() throws Exception {
        HeldLock lock = client.lock("ended");
        client.renewAsync("ended", lock.token()).get();
        lock.release();
        assertThrows(NotHeldException.class, () -> client.renew("ended", lock.token()));
    }
}
