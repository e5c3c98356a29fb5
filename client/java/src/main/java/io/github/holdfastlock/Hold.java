package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;
import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiConsumer;
import java.util.stream.Collectors;

/**
 * Keeps and releases the grants of one call. The loss of one is the loss of all, and an end is final.
 *
 * <p>Once the call has returned, its list of grants is fixed, and any thread may use held, expiring, loss, giveUp,
 * markTold, letExpire, awaitsOutcome, reachedMaximum and settleCallbacks.
 */
final class Hold extends Task {
    private static final String RELEASED = "it was released";
    /** A literal would be allocated at its first use, and held must work while the heap is full. */
    private static final String EXPIRED = "its lease was not renewed in time";

    final Acquire call;
    final LockOptions options;
    final List<Grant> grants = new ArrayList<>(1);
    /** The jobs to wake after a renewal and at the end. */
    final List<Job<?>> observers = new ArrayList<>(1);
    /** The refusal of the latest requested renewal. */
    HoldfastException refusal;

    // What the grants have in common, so that a step need not visit each. The renewers keep the counts.
    /** No lease ends before this time. Leases only grow, so it stays true, whichever thread has written it last. */
    private volatile long validAtLeastUntil = NEVER;
    int renewalsRequested;
    int grantsInJeopardy;
    int grantsGone;

    // The hold times.
    /** The keys stay taken until this time of Clock.monotonic, even if released. It is set with the last grant. */
    long takenUntil = PAST;
    /** The end of the maximum hold time, and the reason for that loss, which is allocated in advance like EXPIRED. */
    private volatile long maximumAt = NEVER;
    private volatile String maximumReason;

    // The end.
    /** Why it is no longer held, or null. The first reason stands. */
    private final AtomicReference<String> endReason = new AtomicReference<>();
    /** Whether the client itself has ended it, so that none of its grants may be renewed. */
    private boolean revoked;

    // The release.
    final AtomicBoolean releaseRequested = new AtomicBoolean();
    /** Whether automatic renewal has ended because a release was refused for its delay. */
    private volatile boolean leftToExpire;
    /** The end of the delay that the holder gave to its release, as a time of Clock.monotonic. */
    volatile long delayedUntil = PAST;
    /** Set by a holder that could not submit its release. See {@link Loop#rescan}. */
    volatile boolean dropped;
    /** Whether a {@link Recording} is to release it. The holder has given it up, but it is still renewed. */
    volatile boolean recording;
    /** Whether the release of every grant has started. */
    boolean releasing;
    /** Whether the release has found that the cluster had ended a grant. */
    volatile boolean broken;

    // What the program has been told.
    /** What the caller was given, once the call has returned. */
    volatile WeakReference<HeldLock> handle;
    /** That the holder must stop, and that it has lost the lock. Neither happens after a release. */
    final Signal warning;
    final Signal lost;
    /** The call of a hook that has acquired it, or null. */
    private final Object acquiredBy = Events.runningHook();
    private volatile boolean told;
    private volatile boolean warned;
    private boolean inJeopardy;
    private boolean leakReported;
    private boolean endReported;
    private StillRenewedWarning stillRenewed;

    Hold(Acquire call) {
        super(call.engine);
        this.call = call;
        options = call.options;
        warning = new Signal(engine.workers);
        lost = new Signal(engine.workers);
    }

    void add(Grant grant) {
        engine.holds.add(this);

        // The acquire passes its latest grant at every step.
        boolean known = !grants.isEmpty() && grants.getLast() == grant;
        if (!known) {
            validAtLeastUntil = Math.min(validAtLeastUntil, grant.validUntil);
            grant.renewer = new Renewer(this, grant);
            grants.add(grant);
        }
        grant.renewer.wake();
        wake();
    }

    /** Starts the maximum hold time, if there is one (maximum-hold). */
    void startMaximum(long now) {
        if (options.atMostNanos() > 0) {
            maximumReason = "it reached its maximum hold time of " + Text.duration(options.atMostNanos());
            maximumAt = now + options.atMostNanos();
        }
    }

    /** Reports whether the function of once is running under it. */
    boolean awaitsOutcome() {
        return options.isOnce() && grants.getFirst().outcome == Outcome.UNKNOWN;
    }

    boolean reachedMaximum() {
        return maximumAt <= Clock.now();
    }

    long validUntil() {
        long earliest = NEVER;
        for (int i = 0; i < grants.size(); i++) { // an iterator needs memory
            earliest = Math.min(earliest, grants.get(i).validUntil);
        }
        return earliest;
    }

    /** Reports whether one of the leases ends by the given time. It visits the grants about once in each lease. */
    private boolean leaseEndsBy(long time) {
        if (time < validAtLeastUntil) {
            return false;
        }

        long earliest = validUntil();
        validAtLeastUntil = earliest;
        return earliest <= time;
    }

    /** Compares the clock with the deadline, so it is right even if no timer has fired yet (check-clock). */
    boolean held() {
        if (endReason.get() != null) {
            return false;
        }

        long now = Clock.now();
        if (maximumAt <= now || leaseEndsBy(now)) {
            end(maximumAt <= validUntil() ? maximumReason : EXPIRED);
        }
        return endReason.get() == null;
    }

    /** Records why it is no longer held, unless it has ended before. */
    void end(String reason) {
        endReason.compareAndSet(null, reason);
    }

    /** Reports whether the work must stop. Once true it stays so, even if a late renewal saves the lock. */
    boolean expiring() {
        if (!held() || (!warned && leaseEndsBy(Clock.now() + options.graceNanos()))) {
            warned = true;
        }
        return warned;
    }

    boolean isLost() {
        return !held() && !RELEASED.equals(endReason.get());
    }

    /** Returns why it was lost, or null if it is held or was released. */
    LockLostException loss() {
        return isLost() ? new LockLostException("lost the lock on " + this + ": " + endReason.get()) : null;
    }

    /** Reports whether the caller is a hook, which may only log the state of a lock that it has not acquired. */
    boolean isObservedByHook() {
        Object hook = Events.runningHook();
        return hook != null && hook != acquiredBy;
    }

    /** Records that the program knows of a loss, or has the means to learn of one. It allocates nothing. */
    void markTold() {
        if (told || isObservedByHook()) {
            return;
        }

        told = true;
        if (isLost()) {
            engine.loop.rescan = true; // a renewal may be waiting for a leader, and would then start a whole new lease
        }
    }

    /**
     * Ends the renewals after a release was refused for its delay, because the program may never ask again. The end of
     * a function releases its lock anyway (delayed-release).
     */
    void letExpire() {
        if (!call.scoped()) {
            leftToExpire = true;
            engine.loop.rescan = true; // the renewal of a lost lock may be waiting for a leader
        }
    }

    /** Reports whether it is renewed automatically. */
    boolean renews() {
        return options.renews() && !leftToExpire;
    }

    /** Stops considering it held, because its release was requested. */
    void giveUp() {
        if (held()) {
            end(RELEASED);
        }
    }

    /** Gives the lock up, so that no more callbacks start, waits for the others, and reports whether there were any. */
    boolean settleCallbacks(long until) {
        giveUp();
        warning.decide(isLost());
        lost.decide(isLost());

        boolean warningRan = warning.awaitCallbacks(until);
        boolean lostRan = lost.awaitCallbacks(until);
        return warningRan || lostRan;
    }

    void lose(String reason) {
        revoked = true;
        end(reason);
        step();
    }

    /** Loses it because the client is closing. Work that outlasts the close keeps its grants, as after any loss. */
    void loseByClose() {
        if (!call.outlastsClose()) {
            revoked = true;
        }
        end("the client was closed");
        step();
    }

    boolean renewalRequested() {
        return renewalsRequested > 0;
    }

    @Override
    void step() {
        // Finish what a caller could not submit for lack of heap or stack.
        if (call.abandoned && call.done) {
            discard();
        } else if (dropped) {
            release();
        }

        long next = Math.min(Clock.now() + SECOND, maximumAt); // every second for reportLeak
        warnWhileRenewed();

        if (held()) {
            stepWhileHeld(next);
        } else {
            stepAfterEnd(next);
        }
    }

    private void stepWhileHeld(long next) {
        long warnAt = NEVER;
        if (hasAllKeys()) { // until then there is no work to warn
            if (expiring()) {
                warning.decide(true);
            } else {
                warnAt = validAtLeastUntil - options.graceNanos();
            }
        }

        reportLeak();
        sleepUntil(Math.min(next, Math.min(warnAt, validAtLeastUntil)));
    }

    private void stepAfterEnd(long next) {
        if (recording) {
            reportEnd();
            sleepUntil(NEVER);
        } else if (renewedForWork()) {
            reportEnd();
            sleepUntil(next);
        } else if (awaitsWork()) {
            // It is beyond its maximum hold time. It stays in engine.holds, so that a close finds it.
            stopRenewals();
            reportEnd();
            sleepUntil(validUntil());
        } else if (isLost()) {
            finish();
        } else {
            release(); // the holder may yet fail to submit it
        }
    }

    private void stopRenewals() {
        grants.forEach(grant -> grant.renewer.stop());
    }

    boolean hasAllKeys() {
        return takenUntil != PAST;
    }

    boolean needsRenewal() {
        return held() || renewedForWork() || (recording && mayBeGranted());
    }

    /** Reports whether renewals keep the next holder out until the work ends, even after a loss (renew-after-loss). */
    boolean renewedForWork() {
        return awaitsWork() && Clock.now() < maximumAt;
    }

    /** Reports whether work may still run that will release the lock, and the cluster may have kept the grant. */
    boolean awaitsWork() {
        long now = Clock.now();
        boolean ranOut = maximumAt <= now && leaseEndsBy(now);
        boolean released = RELEASED.equals(endReason.get()) || releasing || recording;
        boolean releaseFollows = call.renewsAfterLoss() && !leaked();
        boolean working = call.result != null && !released && (releaseFollows || unaware());
        return working && renews() && mayBeGranted() && !ranOut;
    }

    /** Reports whether the caller's work would go on after a loss, for lack of any sign of it (renew-until-told). */
    private boolean unaware() {
        return call.releasedByCaller() && !told && !engine.closing();
    }

    /** Starts the warnings once the work is told to stop. That is final, even if a late renewal saves the lock. */
    private void warnWhileRenewed() {
        boolean mustStop = call.done && (call.renewsAfterLoss() ? expiring() : isLost());
        if (stillRenewed == null && mustStop && renewedForWork()) {
            stillRenewed = new StillRenewedWarning(this);
            stillRenewed.wake();
        }
    }

    /** Reports whether the cluster may still have one of the grants. */
    boolean mayBeGranted() {
        return !revoked && grantsGone < grants.size();
    }

    private boolean leaked() {
        return threadEnded() || (handle != null && handle.refersTo(null));
    }

    private boolean threadEnded() {
        return call.thread != null && !call.thread.isAlive();
    }

    /** Warns once if no code can release the lock. It stays held, because work may depend on it (renew). */
    private void reportLeak() {
        if (handle == null || leakReported || !renews()) {
            return;
        }

        if (leaked() && held()) {
            String why = threadEnded()
                    ? "its thread " + Text.quote(call.thread.getName()) + " has ended"
                    : "the program no longer refers to it";
            engine.workers.log(Level.WARNING, "the lock on " + this + " was never released, and " + why
                    + "; it is renewed until the client is closed. Use withLock or withLockAsync, which release it");
            leakReported = true;
        }
    }

    /** Calls a hook with the caller's lock, or with its equivalent if that has been collected. */
    private void report(BiConsumer<Hooks, HeldLock> event) {
        if (handle != null) {
            engine.events.post(hooks -> {
                HeldLock lock = Objects.requireNonNullElseGet(handle.get(), () -> new HeldLock(this));
                event.accept(hooks, lock);
            });
        }
    }

    /** Reports the first grant that is in jeopardy. */
    void reportJeopardy(Grant grant, HoldfastException why) {
        if (!inJeopardy && held()) {
            engine.workers.log(Level.WARNING, "the lock on " + grant.key + " is in jeopardy: " + why.getMessage());
            report((hooks, lock) -> hooks.jeopardy(lock, why));
            inJeopardy = true;
        }
    }

    /** The lock is safe again once all of its grants are. */
    void reportIfSafe() {
        if (inJeopardy && held() && grantsInJeopardy == 0) {
            report(Hooks::safe);
            inJeopardy = false;
        }
    }

    private void finish() {
        if (engine.holds.contains(this)) {
            sleepUntil(NEVER);
            stopRenewals();
            reportEnd();
            engine.holds.remove(this);
        }
    }

    private void reportEnd() {
        if (endReported) {
            return;
        }

        observers.forEach(Task::wake);
        LockLostException loss = loss();
        warning.decide(loss != null);
        lost.decide(loss != null);

        if (loss != null) {
            engine.workers.log(engine.closing() ? Level.DEBUG : Level.WARNING, loss.getMessage());
            report((hooks, lock) -> hooks.lost(lock, loss));
        }
        endReported = true;
    }

    /** Records that a release has found a grant not held, and tells the hooks unless the loss was known before. */
    void foundBroken(LockLostException loss) {
        if (!broken && !isLost()) {
            report((hooks, lock) -> hooks.lost(lock, loss));
        }
        broken = true;
    }

    /** Releases grants that the caller has used. */
    void release() {
        release(Math.max(delayedUntil, takenUntil));
    }

    /** Releases grants that no caller has used, without a delay. */
    void discard() {
        release(PAST);
    }

    /** Starts the releases, unless they have been started. The end of each wakes the observers. */
    private void release(long notBefore) {
        recording = false;
        giveUp();
        finish();

        for (Grant grant : grants) {
            if (grant.release == null) {
                grant.release = engine.releases.start(grant, notBefore, () -> observers.forEach(Task::wake));
            }
        }
        releasing = true;
    }

    @Override
    public String toString() {
        return grants.stream().map(grant -> grant.key.toString()).collect(Collectors.joining(", "));
    }
}
