package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

/** A slip in the delay of a release leaves no lock that nothing ends (delayed-release). */
class ReleaseDelayTest extends NodeTestBase {
    private static final LockOptions SHORT = LockOptions.defaults().withLease(Duration.ofSeconds(4));
    private static final LockOptions LONG = LockOptions.noWait().withLease(Duration.ofHours(1));
    private static final Duration TOO_LONG = Duration.ofDays(2);
    private static final Duration PASSED = Duration.ofMillis(-1);

    @Test
    void aNegativeDelayReleasesAtOnce() throws Exception {
        client.lock("passed", LONG).release(PASSED);
        client.lock("passed", LONG).releaseAsync(Duration.ofSeconds(Long.MIN_VALUE)).get();
        client.release("passed", client.lock("passed", LONG).token(), PASSED);

        client.lock("passed", LONG.atLeast(Duration.ofHours(1))).release(PASSED);
        assertTrue(client.holders("passed").list().getFirst().released(), "the minimum hold was cut short");
    }

    @Test
    void aRefusedReleaseEndsTheRenewalsUnlessAFunctionRuns() throws Exception {
        client.withLock("function", SHORT, scoped -> {
            HeldLock plain = client.lock("plain", SHORT);
            HeldLock pair = client.lockAll(List.of("a", "b"), SHORT.withRenewalUntilRelease());
            assertThrows(IllegalArgumentException.class, () -> scoped.release(TOO_LONG));
            assertThrows(NullPointerException.class, () -> plain.release(null));
            assertThrows(IllegalArgumentException.class, () -> pair.releaseAsync(TOO_LONG));

            client.lockAll(List.of("plain", "a", "b"), LockOptions.defaults()).close();
            assertEquals(scoped.token(), client.holders("function").list().getFirst().token());
            return null;
        });
    }

    @Test
    void aCorrectedReleaseWorks() throws Exception {
        HeldLock lock = client.lock("corrected", LONG);
        assertThrows(IllegalArgumentException.class, () -> lock.release(TOO_LONG));
        assertTrue(lock.isHeld());

        lock.release();
        assertEquals(List.of(), client.holders("corrected").list());
    }
}
