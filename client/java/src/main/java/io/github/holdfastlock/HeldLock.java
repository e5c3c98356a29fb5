package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A granted lock on one or several keys. It is renewed in the background until it is closed or lost, belongs to no
 * thread, and is not reentrant.
 *
 * <p>A grant can outlive an outage in which its lock was lost. The client then goes on renewing the grant, so that no
 * other holder starts beside the work, until the lock or the client is closed, or the program has been told of the
 * loss. The program has been told once a check or a renewal has reported the loss or {@link #isExpiring}, or if it has
 * set {@link #onLost} or {@link #onExpiring}. It must then stop its work; see also
 * {@link LockOptions#withRenewalUntilRelease}. The calls that {@link Hooks} make tell it nothing.
 *
 * <p>The lock of {@link HoldfastClient#once} stays held until its function ends, even if the function releases it.
 */
public final class HeldLock implements AutoCloseable {
    private static final long POLL = 100 * MILLI;

    final Hold hold;

    HeldLock(Hold hold) {
        this.hold = hold;
    }

    /** Returns the keys, in the order in which they were acquired. */
    public List<String> keys() {
        return hold.call.reportedKeys;
    }

    /**
     * Returns the fencing token, which is unsigned: use {@link Long#compareUnsigned} and
     * {@link Long#toUnsignedString(long)}.
     *
     * @throws IllegalStateException if the lock has several keys
     */
    public long token() {
        return only().token;
    }

    /** Returns the fencing token of one of the keys. */
    public long token(String key) {
        return grant(key).token;
    }

    /** Returns the lowest number from 0 that no other holder of the key had at the time of the grant. */
    public int slot() {
        return only().slot;
    }

    /** Returns the slot of one of the keys. */
    public int slot(String key) {
        return grant(key).slot;
    }

    private Grant only() {
        if (hold.grants.size() > 1) {
            throw new IllegalStateException("the lock has several keys; pass one of " + hold);
        }
        return hold.grants.getFirst();
    }

    private Grant grant(String key) {
        int index = Collections.binarySearch(keys(), key, Key::compare);
        if (index < 0 || !keys().get(index).equals(key)) { // malformed text can have the bytes of a key
            throw new IllegalArgumentException(Text.quote(key) + " is not one of " + hold);
        }
        return hold.grants.get(index);
    }

    /** Reports whether the lock is valid now. This reads the clock, so it is right after a pause. */
    public boolean isHeld() {
        boolean held = hold.held();
        if (!held) {
            hold.markTold();
        }
        return held;
    }

    /** Throws {@link LockLostException} if the lock was lost, and {@link NotHeldException} if it was released. */
    public void check() {
        if (!isHeld()) {
            throw notHeld();
        }
    }

    private NotHeldException notHeld() {
        LockLostException loss = hold.loss();
        return loss != null ? loss : new NotHeldException("the lock on " + hold + " was released");
    }

    /** Reports whether the work must stop: the lock has ended, or has come within its grace period of ending. */
    public boolean isExpiring() {
        boolean expiring = hold.expiring();
        if (expiring) {
            hold.markTold();
        }
        return expiring;
    }

    /** Reports whether it is expiring for another reason than its own release. */
    boolean deposed() {
        boolean released = hold.releaseRequested.get() || hold.dropped;
        if (released) {
            return hold.broken || hold.isLost();
        }
        return hold.expiring();
    }

    /** Waits until {@link #isExpiring} or the timeout, and returns isExpiring. */
    public boolean awaitExpiring(Duration timeout) throws InterruptedException {
        long nanos = Math.clamp(TimeUnit.NANOSECONDS.convert(timeout), 0, NEVER); // so that the sum cannot overflow
        long until = Clock.now() + nanos;

        while (!isExpiring() && Clock.now() < until) {
            hold.warning.await(Math.min(until - Clock.now(), POLL)); // a loop that is short of memory signals nothing
        }
        return isExpiring();
    }

    /** Runs the callback once, on a worker thread, when the lock starts expiring or is lost. A release does not. */
    public HeldLock onExpiring(Runnable callback) {
        Objects.requireNonNull(callback, "callback");
        hold.markTold();
        hold.warning.then(callback);
        return this;
    }

    /** Runs the callback once, on a worker thread, when the lock is lost, or at once if it has been. */
    public HeldLock onLost(Consumer<? super LockLostException> callback) {
        Objects.requireNonNull(callback, "callback");
        hold.markTold();
        hold.lost.then(() -> callback.accept(hold.loss()));
        return this;
    }

    /** Restarts the lease. Only a lock whose automatic renewal is off needs this. */
    public void renew() throws InterruptedException {
        renew(Duration.ofSeconds(hold.options.leaseSeconds()));
    }

    /**
     * Restarts the lease with another length: at least a second, and rounded up to whole seconds. A lease is never
     * shortened, and later renewals use the length in the options again.
     */
    public void renew(Duration lease) throws InterruptedException {
        Calls.await(new Renewal(lease));
    }

    /** Starts {@link #renew()}. */
    public CompletableFuture<Void> renewAsync() {
        return renewAsync(Duration.ofSeconds(hold.options.leaseSeconds()));
    }

    /** Starts {@link #renew(Duration)}. */
    public CompletableFuture<Void> renewAsync(Duration lease) {
        return Calls.future(new Renewal(lease), Function.identity());
    }

    /** Releases the lock like {@link #close}, but also throws if no leader confirms that within five seconds. */
    public void release() {
        release(Duration.ZERO);
    }

    /**
     * Releases the lock, but keeps its keys taken for the delay. A negative delay counts as zero.
     *
     * @throws IllegalArgumentException if the delay exceeds 24 hours. Unless a function runs under the lock, it is then
     *     no longer renewed, and ends with its lease or with another release
     */
    public void release(Duration delay) {
        try {
            Calls.awaitUninterruptibly(new Release(delay));
        } catch (Error e) {
            // Leave the release to the loop. Even a method call could overflow the stack here.
            hold.dropped = true;
            hold.engine.loop.rescan = true;
            throw e;
        }
    }

    /**
     * Releases the lock like {@link #release(Duration)}, but logs a loss or a failure instead of throwing it. This is
     * for a finally block, where an exception would replace the outcome of the work.
     */
    public void releaseQuietly(Duration delay) {
        try {
            release(delay);
        } catch (HoldfastException e) {
            if (isUnanswered(e)) {
                logUnanswered(e);
            } else {
                Workers.logNow(Level.WARNING, e.getMessage(), e);
            }
        }
    }

    /** Starts {@link #release()}. Cancelling the future does not stop the release. */
    public CompletableFuture<Void> releaseAsync() {
        return releaseAsync(Duration.ZERO);
    }

    /** Starts {@link #release(Duration)}. */
    public CompletableFuture<Void> releaseAsync(Duration delay) {
        try {
            return Calls.future(new Release(delay), Function.identity());
        } catch (Error e) {
            hold.dropped = true;
            hold.engine.loop.rescan = true;
            throw e;
        }
    }

    /**
     * Releases the lock, even on an interrupted thread, unless its release has been requested before. A release that
     * reaches no leader is only logged: the work was done under the lock, and the client keeps trying.
     *
     * @throws LockLostException if the lock was lost, so that the work may have overlapped with another holder's
     */
    @Override
    public void close() {
        try {
            release();
        } catch (HoldfastException e) {
            if (!isUnanswered(e)) {
                throw e;
            }
            logUnanswered(e);
        } catch (Error e) { // the stack may have had no room for the call
            hold.dropped = true;
            hold.engine.loop.rescan = true;
            throw e;
        }
    }

    /** Reports whether a release has merely reached no leader. */
    static boolean isUnanswered(Throwable error) {
        return error instanceof UnavailableException
                || error instanceof IndeterminateException
                || error instanceof ClientClosedException;
    }

    static void logUnanswered(Throwable error) {
        Workers.logNow(Level.WARNING, error.getMessage() + "; the release is retried until the client is closed,"
                + " and otherwise the lock ends with its lease", null);
    }

    @Override
    public String toString() {
        return "HeldLock[" + hold + "]";
    }

    /** Asks the hold to renew every grant, and waits for the replies. */
    private final class Renewal extends Job<Void> {
        private final long until = Clock.now() + Engine.TRANSPORT_TIMEOUT;
        private final long seconds;
        /** Decided on the caller's thread, because advance runs in the loop, outside any hook. */
        private final boolean tells = !hold.isObservedByHook();

        Renewal(Duration lease) {
            super(hold.engine);
            seconds = Text.leaseSeconds(lease);
            reportedAs("renew", keys());
        }

        @Override
        void advance() {
            boolean held = tells ? isHeld() : hold.held();
            if (!held) {
                throw notHeld();
            }

            boolean requested = hold.observers.contains(this);
            if (!requested) {
                hold.grants.forEach(grant -> grant.renewer.request(seconds));
                sleepUntil(until);
                hold.observers.add(this);
            } else if (hold.refusal != null) {
                throw hold.refusal.during("renew " + hold);
            } else if (!hold.renewalRequested()) {
                succeed(null);
            } else if (timedOut(until)) {
                throw new IndeterminateException("no leader has answered; the client keeps trying")
                        .during("renew " + hold);
            }
        }

        @Override
        void ended() {
            hold.observers.remove(this);
        }
    }

    /** Ends the lock as soon as it is constructed (release). */
    private final class Release extends Job<Void> {
        /** Whether no release was requested before. A later one does nothing, and succeeds. */
        private final boolean first;
        /** How many of the grants' releases collectOutcomes has seen end, and the worst of their errors. */
        private int collected;
        private HoldfastException worst;

        Release(Duration delay) {
            super(hold.engine);
            long notBefore;
            try {
                notBefore = Text.delayNanos(delay) + Clock.monotonic();
            } catch (IllegalArgumentException | NullPointerException e) {
                hold.letExpire();
                throw e;
            }

            cleanup = true;
            if (hold.awaitsOutcome()) { // a waiter would repeat the job, so only once itself releases the lock
                first = false;
                return;
            }

            first = !hold.releaseRequested.getAndSet(true);
            if (first) {
                hold.delayedUntil = notBefore;
                reportedAs("release", keys());
            }

            hold.giveUp();
        }

        @Override
        void advance() {
            if (!first) {
                succeed(null);
                return;
            }

            if (!hold.observers.contains(this)) {
                hold.release();
                hold.observers.add(this);
            }

            // A caller is not kept waiting in an outage. But its process may be about to exit, so it does wait if the
            // client is closing, or if a renewal since the loss has shown that the cluster is back.
            if (hold.isLost() && !engine.closing() && !stillLeased()) {
                throw hold.loss();
            }

            collectOutcomes();
        }

        /** Ends the job once every release has ended. A loss outranks a refusal, and that any other error. */
        private void collectOutcomes() {
            for (; collected < hold.grants.size(); collected++) {
                Call call = hold.grants.get(collected).release;
                if (!call.done) {
                    return;
                }
                if (call.error instanceof NotHeldException) {
                    var loss = new LockLostException("lost the lock on " + hold + ": " + call.error.getMessage());
                    hold.foundBroken(loss);
                    throw loss;
                }
                if (worst == null || call.error instanceof RefusedException) {
                    worst = call.error;
                }
            }

            if (hold.loss() != null) {
                throw hold.loss();
            }
            if (worst != null) {
                throw worst.during("release " + hold);
            }
            succeed(null);
        }

        private boolean stillLeased() {
            return hold.mayBeGranted() && Clock.now() < hold.validUntil();
        }

        @Override
        void cancel() {
            // The caller may stop waiting, but the keys must still be freed.
        }

        @Override
        void fail(HoldfastException cause) {
            LockLostException loss = hold.loss();
            if (first) {
                super.fail(loss != null ? loss : cause);
            } else {
                succeed(null);
            }
        }
    }
}
