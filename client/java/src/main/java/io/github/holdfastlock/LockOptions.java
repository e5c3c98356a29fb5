package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * The options of an acquire. An instance is immutable: each method returns a copy. Durations are at most 24 hours,
 * except that of {@link #atMost}.
 */
public final class LockOptions {
    static final long DEFAULT_LEASE_SECONDS = 15;

    private static final long DEFAULT_WAIT = 30 * SECOND;
    /** The shortest default wait of once. A waiter must outlast the runs before its own. */
    private static final long ONCE_WAIT = 3600 * SECOND;
    /** How many runs that hang until their maximum hold the default wait of once covers. */
    private static final int EARLIER_RUNS = 3;
    private static final LockOptions DEFAULTS = new LockOptions(new Values());

    private final Values values;

    private static final class Values {
        /** Negative for the default, which depends on the call and the hold times. */
        private long wait = -1;
        private long leaseSeconds = DEFAULT_LEASE_SECONDS;
        private int limit = 1;
        private byte[] value = {};
        private long atLeast;
        private long atMost;
        /** Negative for the default, which depends on the lease. */
        private long grace = -1;
        private boolean renew = true;
        private boolean renewAfterLoss;
        private boolean retry = true;
        private boolean listing;

        // The client sets these for a call.
        /** Whether a function runs under the lock, and its outcome is reported. */
        private boolean job;
        /** The period of once, and otherwise 0. */
        private long periodMillis;
    }

    private LockOptions(Values values) {
        this.values = values;
    }

    private LockOptions with(Consumer<Values> change) {
        var copy = new Values();
        copy.wait = values.wait;
        copy.leaseSeconds = values.leaseSeconds;
        copy.limit = values.limit;
        copy.value = values.value;
        copy.atLeast = values.atLeast;
        copy.atMost = values.atMost;
        copy.grace = values.grace;
        copy.renew = values.renew;
        copy.renewAfterLoss = values.renewAfterLoss;
        copy.retry = values.retry;
        copy.listing = values.listing;
        copy.job = values.job;
        copy.periodMillis = values.periodMillis;

        change.accept(copy);
        return new LockOptions(copy);
    }

    /** Returns the options of an exclusive lock with a wait of 30 s and a lease of 15 s. */
    public static LockOptions defaults() {
        return DEFAULTS;
    }

    /** Returns the defaults with another wait. */
    public static LockOptions waiting(Duration wait) {
        return DEFAULTS.withWait(wait);
    }

    /** Returns the defaults with one immediate attempt instead of a wait. */
    public static LockOptions noWait() {
        return waiting(Duration.ZERO);
    }

    /** Sets how long to wait for the key. Zero is one immediate attempt. */
    public LockOptions withWait(Duration wait) {
        return with(copy -> copy.wait = Text.nanos("wait", wait, 0));
    }

    /** Sets how long the key stays taken if the holder dies: at least a second, and rounded up to whole seconds. */
    public LockOptions withLease(Duration lease) {
        return with(copy -> copy.leaseSeconds = Text.leaseSeconds(lease));
    }

    /** Makes it a semaphore with at most this many holders, from 1 to 65535. This replaces {@link #shared}. */
    public LockOptions withLimit(int limit) {
        if (limit < 1 || limit > 65535) {
            throw new IllegalArgumentException("limit " + limit + " is out of range; use 1 to 65535");
        }
        return with(copy -> copy.limit = limit);
    }

    /** Makes it a read lock. A plain lock on the same key is the write lock. This replaces {@link #withLimit}. */
    public LockOptions shared() {
        return with(copy -> copy.limit = Wire.UNLIMITED);
    }

    /** Sets the text that is listed with the holder: one line of at most 1,024 bytes. */
    public LockOptions withValue(String value) {
        return with(copy -> copy.value = Text.encode("value", value, 0, 1024));
    }

    /**
     * Keeps the key taken for this long after the grant, however soon it is released or the process is killed. Outages
     * and stalls of the cluster prolong it, so keep it well below a scheduled job's interval. The default wait is then
     * at most a third of it, so that no waiter outlasts it and repeats the job.
     */
    public LockOptions atLeast(Duration minimum) {
        return with(copy -> copy.atLeast = Text.nanos("atLeast", minimum, 0));
    }

    /**
     * Makes a call of withLock or withLockAsync a scheduled job, which {@code holdfast jobs} lists with the outcome of
     * its function. It needs {@link #atLeast} and an exclusive lock. The cluster keeps a limited number of jobs, so do
     * not use it for a key per customer or per order.
     */
    public LockOptions withListing() {
        return with(copy -> copy.listing = true);
    }

    /**
     * Limits how long the lock is held after the grant, so that work that hangs cannot keep its key. The default, zero,
     * sets no limit. Any other value must be no less than {@link #atLeast}.
     *
     * <p>At the limit the lock is lost and renewal ends, even under withLock and after the client is closed. The key
     * passes on at the release, or else when the rest of the lease has run out. Work that has not stopped by then runs
     * beside the next holder, so it needs fencing; see {@link HeldLock#token()}. A campaign limits each term.
     */
    public LockOptions atMost(Duration maximum) {
        long nanos = TimeUnit.NANOSECONDS.convert(Objects.requireNonNull(maximum, "atMost"));
        if (nanos < 0) {
            throw new IllegalArgumentException("atMost " + Text.duration(nanos) + " is negative; use 0 for no limit");
        }
        return with(copy -> copy.atMost = Math.min(nanos, Clock.NEVER));
    }

    /**
     * Sets how long before its loss a lock counts as expiring: at most half of the lease. The default is a fifth of the
     * lease, but at most 2 s.
     */
    public LockOptions withGrace(Duration grace) {
        return with(copy -> copy.grace = Text.nanos("grace", grace, 0));
    }

    /** Turns the automatic renewal off, so that the lock ends with its lease unless {@link HeldLock#renew()} runs. */
    public LockOptions withoutRenewal() {
        return with(copy -> copy.renew = false);
    }

    /**
     * Keeps renewing a {@link HeldLock} until it is closed, as withLock does, even after the program has been told of a
     * loss, and after {@link HoldfastClient#close}. The lock stays lost, but if the cluster has kept the grant, no
     * other holder starts while the work finishes. Use it only where the lock is sure to be closed. It has no effect
     * {@link #withoutRenewal}. A Lock view needs it only to keep its key after the client is closed.
     */
    public LockOptions withRenewalUntilRelease() {
        return with(copy -> copy.renewAfterLoss = true);
    }

    /** Makes a failover during the wait throw {@link IndeterminateException} instead of starting a new attempt. */
    public LockOptions withoutRetry() {
        return with(copy -> copy.retry = false);
    }

    /** Returns the options of a call of withLock or withLockAsync (listed-job). */
    LockOptions forFunction() {
        if (!values.listing) {
            return this;
        }

        require(values.atLeast > 0, "withListing needs a minimum hold; add atLeast, or use once");
        require(values.limit == 1, "withListing needs an exclusive lock; remove withLimit or shared");
        return with(copy -> copy.job = true);
    }

    /** Returns the options of a call of once (once-request). */
    LockOptions forOnce(Duration period) {
        long periodMillis = Math.ceilDiv(Text.nanos("period", period, SECOND), Clock.MILLI);
        require(values.limit == 1, "once runs one function at a time; remove withLimit or shared");
        require(values.atLeast == 0, "once repeats a failed run, and a minimum hold prevents that; remove atLeast");
        require(values.renew, "once renews its lock until the success is recorded; remove withoutRenewal");
        require(!values.listing, "once always lists its job; remove withListing");

        return with(copy -> {
            copy.job = true;
            copy.periodMillis = periodMillis;
        });
    }

    private static void require(boolean valid, String problem) {
        if (!valid) {
            throw new IllegalArgumentException(problem);
        }
    }

    /** Checks what depends on several options, which may be set in any order. */
    LockOptions validated() {
        require(values.job || !values.listing,
                "withListing reports the outcome of a job's function; use withLock or withLockAsync, or remove it");
        if (values.grace > values.leaseSeconds * SECOND / 2) {
            throw new IllegalArgumentException("grace " + Text.duration(values.grace)
                    + " is more than half of the lease; shorten it, or lengthen the lease");
        }
        if (values.atMost > 0 && values.atMost < values.atLeast) {
            throw new IllegalArgumentException("atMost " + Text.duration(values.atMost) + " is less than atLeast; use "
                    + Text.duration(values.atLeast) + " or more");
        }
        return this;
    }

    long waitNanos() {
        if (values.wait >= 0) {
            return values.wait;
        }
        if (isOnce() && values.atMost == 0) {
            return ONCE_WAIT;
        }
        if (isOnce()) {
            long longestRun = Math.min(values.atMost, Text.MAX_DURATION) + values.leaseSeconds * SECOND;
            return Math.clamp(EARLIER_RUNS * longestRun, ONCE_WAIT, Text.MAX_DURATION);
        }
        if (values.atLeast == 0) {
            return DEFAULT_WAIT;
        }

        long wait = Math.min(DEFAULT_WAIT, values.atLeast / 3);
        return wait >= SECOND ? wait : 0; // a shorter wait can end before a healthy client has connected
    }

    /** Returns the lease that covers the minimum hold, even if the holder is cut off before its first renewal. */
    long coveringLeaseSeconds() {
        return Math.max(values.leaseSeconds, Math.ceilDiv(values.atLeast, SECOND));
    }

    long leaseSeconds() {
        return values.leaseSeconds;
    }

    int holderLimit() {
        return values.limit;
    }

    byte[] valueBytes() {
        return values.value;
    }

    long atLeastNanos() {
        return values.atLeast;
    }

    long atMostNanos() {
        return values.atMost;
    }

    long graceNanos() {
        return values.grace >= 0 ? values.grace : Math.min(values.leaseSeconds * SECOND / 5, 2 * SECOND);
    }

    boolean renews() {
        return values.renew;
    }

    boolean renewsAfterLoss() {
        return values.renewAfterLoss;
    }

    boolean isJob() {
        return values.job;
    }

    boolean isOnce() {
        return values.periodMillis > 0;
    }

    long periodMillis() {
        return values.periodMillis;
    }

    boolean retries() {
        return values.retry;
    }
}
