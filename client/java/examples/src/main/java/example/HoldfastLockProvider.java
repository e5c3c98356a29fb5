package example;

import io.github.holdfastlock.HeldLock;
import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.HoldfastException;
import io.github.holdfastlock.LockLostException;
import io.github.holdfastlock.LockOptions;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/** A ShedLock provider. The key is a prefix and the lock's name, and the lease is lockAtMostFor. */
public final class HoldfastLockProvider implements ExtensibleLockProvider {
    private static final Duration SHORTEST_LEASE = Duration.ofSeconds(1);

    private final HoldfastClient client;
    private final String prefix;
    private final LockOptions options;

    private HoldfastLockProvider(HoldfastClient client, String prefix, LockOptions options) {
        this.client = client;
        this.prefix = prefix;
        this.options = options;
    }

    /** Returns a provider whose locks last while the job runs, and for up to lockAtMostFor after its process dies. */
    public static HoldfastLockProvider renewing(HoldfastClient client, String prefix) {
        return new HoldfastLockProvider(client, prefix, LockOptions.noWait().withRenewalUntilRelease());
    }

    /** Returns a provider whose locks end after lockAtMostFor even if the job still runs, as ShedLock's own do. */
    public static HoldfastLockProvider expiring(HoldfastClient client, String prefix) {
        return new HoldfastLockProvider(client, prefix, LockOptions.noWait().withoutRenewal());
    }

    /** Returns empty only if the key is taken, because ShedLock then skips the job silently. */
    @Override
    public Optional<SimpleLock> lock(LockConfiguration job) {
        try {
            return client.tryLock(prefix + job.getName(), options.withLease(lease(job)))
                    .map(held -> new JobLock(held, job));
        } catch (HoldfastException | IllegalArgumentException | InterruptedException e) {
            throw failure(job, e);
        }
    }

    private static Duration lease(LockConfiguration job) {
        return job.getLockAtMostFor().compareTo(SHORTEST_LEASE) < 0 ? SHORTEST_LEASE : job.getLockAtMostFor();
    }

    private static LockException failure(LockConfiguration job, Exception cause) {
        if (cause instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
        return new LockException("lock job " + job.getName() + ": " + cause, cause);
    }

    /** Unlike an AbstractSimpleLock, it can be unlocked after a failed extension, which ends the renewals. */
    private static final class JobLock implements SimpleLock {
        private final HeldLock held;
        private final LockConfiguration job;
        /** The minimum counts from here. A failover can delay every worker's attempt by more than the minimum. */
        private final long grantedAt = System.nanoTime();
        private volatile boolean spent;

        JobLock(HeldLock held, LockConfiguration job) {
            this.held = held;
            this.job = job;
        }

        /** ShedLock calls this in a finally block, where an exception would replace the job's result. */
        @Override
        public void unlock() {
            requireUsable();
            spent = true;
            Duration minimumLeft = job.getLockAtLeastFor().minusNanos(System.nanoTime() - grantedAt);
            held.releaseQuietly(minimumLeft.isNegative() ? Duration.ZERO : minimumLeft);
        }

        @Override
        public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
            requireUsable();
            var extended = new LockConfiguration(ClockProvider.now(), job.getName(), lockAtMostFor, lockAtLeastFor);
            try {
                held.renew(lease(extended));
            } catch (LockLostException e) {
                return Optional.empty();
            } catch (HoldfastException | IllegalArgumentException | InterruptedException e) {
                throw failure(job, e);
            }
            spent = true;
            return Optional.of(new JobLock(held, extended));
        }

        private void requireUsable() {
            if (spent) {
                throw new IllegalStateException("the lock of job " + job.getName() + " was unlocked or extended");
            }
        }
    }
}
