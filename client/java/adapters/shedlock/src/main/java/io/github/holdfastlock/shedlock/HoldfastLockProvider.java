package io.github.holdfastlock.shedlock;

import io.github.holdfastlock.HeldLock;
import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.HoldfastException;
import io.github.holdfastlock.IndeterminateException;
import io.github.holdfastlock.LockLostException;
import io.github.holdfastlock.LockOptions;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/**
 * A ShedLock provider. A job's key is a prefix and the lock's name. It does not close the client.
 *
 * <p>ShedLock does not tell a provider how a job has ended, so {@code holdfast jobs} does not list these jobs, as it
 * does those of {@code HoldfastClient.once}.
 */
public final class HoldfastLockProvider implements ExtensibleLockProvider {
    private static final Duration SHORTEST_LEASE = Duration.ofSeconds(1);
    /** Recovery from a lost quorum waits for the longest lease ever granted, and always for longer than this. */
    private static final Duration LONGEST_RENEWED_LEASE = Duration.ofMinutes(4);
    /** The longest wait for the client to release the grant of an indeterminate attempt. */
    private static final Duration ORPHAN_WAIT = Duration.ofSeconds(1);

    private final HoldfastClient client;
    private final String prefix;
    private final boolean renews;

    private HoldfastLockProvider(HoldfastClient client, String prefix, boolean renews) {
        this.client = Objects.requireNonNull(client, "client");
        this.prefix = Objects.requireNonNull(prefix, "prefix");
        this.renews = renews;
    }

    /**
     * Returns a provider whose locks last while the job runs. If its worker dies or is cut off, the key is free within
     * lockAtMostFor or four minutes, whichever is less, unless lockAtLeastFor is longer.
     */
    public static HoldfastLockProvider renewing(HoldfastClient client, String prefix) {
        return new HoldfastLockProvider(client, prefix, true);
    }

    /**
     * Returns a provider whose locks end after lockAtMostFor even if the job still runs, as ShedLock's own do. That is
     * their lease, so it can be at most 24 hours, and recovery from a lost quorum has to wait as long.
     */
    public static HoldfastLockProvider expiring(HoldfastClient client, String prefix) {
        return new HoldfastLockProvider(client, prefix, false);
    }

    /**
     * Returns empty only if the key is taken, because ShedLock then skips the job silently. If a failover interrupts
     * the attempt, it tries again at the next leader, within half of lockAtLeastFor.
     */
    @Override
    public Optional<SimpleLock> lock(LockConfiguration job) {
        try {
            return acquire(job).map(held -> new JobLock(held, job));
        } catch (HoldfastException | IllegalArgumentException | InterruptedException e) {
            throw failure(job, e);
        }
    }

    /**
     * Makes one attempt, and retries if it is indeterminate. Otherwise no worker might run the tick: the others'
     * attempts are indeterminate too, or find the key taken by an unseen grant.
     */
    private Optional<HeldLock> acquire(LockConfiguration job) throws InterruptedException {
        long began = System.nanoTime();
        try {
            return attempt(job, Duration.ZERO);
        } catch (IndeterminateException interrupted) {
            if (tooLateToRetry(job, began)) {
                throw interrupted;
            }

            Optional<HeldLock> held = retry(job);
            if (held.isPresent() && tooLateToRetry(job, began)) {
                held.get().releaseQuietly(Duration.ZERO);
                throw new LockException("lock job " + job.getName() + ": skipped the tick, because a failover has "
                        + "outlasted half of lockAtLeastFor; raise that", interrupted);
            }
            return held;
        }
    }

    private Optional<HeldLock> retry(LockConfiguration job) throws InterruptedException {
        // A wait of 0 allows 5 s for the election, whereas a short wait would end during it.
        Optional<HeldLock> held = attempt(job, Duration.ZERO);
        if (held.isPresent()) {
            return held;
        }

        // The holder may be the first attempt, whose grant the client is releasing.
        return attempt(job, Collections.min(List.of(ORPHAN_WAIT, job.getLockAtLeastFor().dividedBy(4))));
    }

    /**
     * Reports whether another worker may have run the tick, and its minimum hold may be over. The other half of
     * lockAtLeastFor allows for a clock that is behind. Without lockAtLeastFor, it is always too late.
     */
    private static boolean tooLateToRetry(LockConfiguration job, long began) {
        Duration elapsed = Duration.ofNanos(System.nanoTime() - began);
        return elapsed.compareTo(job.getLockAtLeastFor().dividedBy(2)) >= 0;
    }

    private Optional<HeldLock> attempt(LockConfiguration job, Duration wait) throws InterruptedException {
        LockOptions options = LockOptions.waiting(wait).withLease(lease(job));
        return client.tryLock(prefix + job.getName(),
                renews ? options.withRenewalUntilRelease() : options.withoutRenewal());
    }

    private Duration lease(LockConfiguration job) {
        Duration lease = job.getLockAtMostFor();
        if (renews && lease.compareTo(LONGEST_RENEWED_LEASE) > 0) {
            lease = LONGEST_RENEWED_LEASE;
        }
        // The lease covers the minimum, which must hold even if the worker dies before it unlocks.
        return Collections.max(List.of(lease, job.getLockAtLeastFor(), SHORTEST_LEASE));
    }

    private static LockException failure(LockConfiguration job, Exception cause) {
        if (cause instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
        return new LockException("lock job " + job.getName() + ": " + cause, cause);
    }

    /** Unlike an AbstractSimpleLock, it can be unlocked after a failed extension, which ends the renewals. */
    private final class JobLock implements SimpleLock {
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
            held.releaseQuietly(minimumLeft);
        }

        @Override
        public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
            requireUsable();
            var extended = new LockConfiguration(ClockProvider.now(), job.getName(), lockAtMostFor, lockAtLeastFor);
            try {
                held.renew(lease(extended));
            } catch (LockLostException _) {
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
