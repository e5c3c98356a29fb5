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
 * Renews and releases the grants of one call. The loss of one is the loss of all, and an end is final.
 *
 * <p>Once the call has returned, its list of grants is fixed, and any thread may use held, expiring, loss, giveUp
 * and settleCallbacks.
 */
final class Hold extends Task {
    private static final long MAX_RENEWAL_INTERVAL = 85 * SECOND;
    private static final String RELEASED = "it was released";
    /** A literal would be allocated at its first use, and held must work while the heap is full. */
    private static final String EXPIRED = "its lease was not renewed in time";

    final List<Grant> grants = new ArrayList<>(1);
    final Acquire call;
    final LockOptions options;
    /** That the holder must stop, and that it has lost the lock. Neither happens after a release. */
    final Signal warning;
    final Signal lost;
    final AtomicBoolean releaseRequested = new AtomicBoolean();
    /** The end of the delay that the holder gave to its release. */
    volatile long delayedUntil = PAST;
    /** Set by a holder that could not submit its release. See {@link Loop#rescan}. */
    volatile boolean dropped;
    /** Whether the release has found that the cluster had ended a grant. */
    volatile boolean broken;
    /** What the caller was given, once the call has returned. */
    volatile WeakReference<HeldLock> handle;
    boolean releasing;
    /** The keys stay taken until this time, however soon they are released. It is set with the last grant. */
    long takenUntil = PAST;
    /** The refusal of the latest requested renewal. */
    HoldfastException refusal;
    /** The jobs to wake after a renewal and at the end. */
    final List<Job<?>> observers = new ArrayList<>(1);

    private final AtomicReference<String> end = new AtomicReference<>();
    /** The end of the maximum hold time, and the reason for that loss, which is allocated in advance like EXPIRED. */
    private volatile long maximumAt = NEVER;
    private volatile String maximumReason;
    private volatile boolean warned;
    private boolean inJeopardy;
    private boolean leakReported;
    private boolean endReported;
    private StillRenewedWarning stillRenewed;
    /** Whether the client itself has ended it, so that none of its grants may be renewed. */
    private boolean revoked;

    Hold(Acquire call) {
        super(call.engine);
        this.call = call;
        options = call.options;
        warning = new Signal(engine.workers);
        lost = new Signal(engine.workers);
    }

    void add(Grant grant) {
        engine.holds.add(this);
        if (grants.isEmpty() || grants.get(grants.size() - 1) != grant) {
            grants.add(grant);
        }
        wake();
    }

    /** Starts the maximum hold time, if there is one (maximum-hold). */
    void startMaximum(long now) {
        if (options.atMostNanos() > 0) {
            maximumReason = "it reached its maximum hold time of " + Text.duration(options.atMostNanos());
            maximumAt = now + options.atMostNanos();
        }
    }

    long validUntil() {
        long earliest = NEVER;
        for (int i = 0; i < grants.size(); i++) { // an iterator needs memory
            earliest = Math.min(earliest, grants.get(i).validUntil);
        }
        return earliest;
    }

    /** Compares the clock with the deadline, so it is right even if no timer has fired yet (check-clock). */
    boolean held() {
        if (end.get() == null && Math.min(validUntil(), maximumAt) <= Clock.now()) {
            end.compareAndSet(null, maximumAt <= validUntil() ? maximumReason : EXPIRED);
        }
        return end.get() == null;
    }

    boolean expiring() {
        if (!held() || validUntil() - options.graceNanos() <= Clock.now()) {
            warned = true;
        }
        return warned;
    }

    boolean isLost() {
        return !held() && !RELEASED.equals(end.get());
    }

    /** Returns why it was lost, or null if it is held or was released. */
    LockLostException loss() {
        return isLost() ? new LockLostException("lost the lock on " + this + ": " + end.get()) : null;
    }

    /** Stops considering it held, because its release was requested. */
    void giveUp() {
        if (held()) {
            end.compareAndSet(null, RELEASED);
        }
    }

    /** Gives the lock up, so that no more callbacks start, waits for the others, and reports whether there were any. */
    boolean settleCallbacks(long until) {
        giveUp();
        warning.decide(isLost());
        lost.decide(isLost());
        boolean warningRan = warning.awaitCallbacks(until);
        return lost.awaitCallbacks(until) || warningRan;
    }

    void lose(String reason) {
        revoked = true;
        end.compareAndSet(null, reason);
        step();
    }

    /** Loses it because the client is closing. Work that outlasts the close keeps its grants, as after any loss. */
    void loseByClose() {
        revoked |= !call.outlastsClose();
        end.compareAndSet(null, "the client was closed");
        step();
    }

    /** Renews a grant now, for the given lease and for long enough to reach takenUntil (minimum-hold). */
    void requestRenewal(Grant grant, long seconds) {
        grant.stopRenewal();
        // One renewal answers all callers that wait for one.
        grant.requestedSeconds = grant.requested ? Math.max(grant.requestedSeconds, seconds) : seconds;
        grant.requested = true;
        grant.retryAt = PAST;
        refusal = null;
        wake();
    }

    boolean renewalRequested() {
        for (Grant grant : grants) {
            if (grant.requested) {
                return true;
            }
        }
        return false;
    }

    @Override
    void step() {
        if (call.abandoned && call.done) {
            discard();
        } else if (dropped) {
            release();
        }
        long next = Math.min(Clock.now() + SECOND, maximumAt); // every second for reportLeak
        for (Grant grant : grants) {
            if (held() || renewedForWork()) {
                next = Math.min(next, renew(grant));
            }
        }
        warnWhileRenewed();
        if (!held()) {
            if (renewedForWork()) {
                reportEnd();
                sleepUntil(next);
            } else if (awaitsWork()) { // beyond the maximum: it stays in engine.holds, so that a close finds it
                grants.forEach(Grant::stopRenewal);
                reportEnd();
                sleepUntil(validUntil());
            } else if (isLost()) {
                finish();
            } else {
                release(); // the holder may yet fail to submit it
            }
            return;
        }
        if (takenUntil != PAST && expiring()) {
            warning.decide(true);
        } else if (takenUntil != PAST) {
            next = Math.min(next, validUntil() - options.graceNanos());
        }
        reportLeak();
        sleepUntil(Math.min(next, validUntil()));
    }

    /** Reports whether renewals keep the next holder out until the work ends, even after a loss (renew-after-loss). */
    boolean renewedForWork() {
        return awaitsWork() && Clock.now() < maximumAt;
    }

    /** Reports whether work still runs that is sure to release the lock, and the cluster may have kept the grant. */
    boolean awaitsWork() {
        boolean ranOut = Clock.now() >= Math.max(maximumAt, validUntil());
        boolean working = call.result != null && !RELEASED.equals(end.get()) && !releasing && !leaked();
        return working && call.renewsAfterLoss() && mayBeGranted() && !ranOut;
    }

    /** Starts the warnings once the work is told to stop. That is final, even if a late renewal saves the lock. */
    private void warnWhileRenewed() {
        if (stillRenewed == null && call.done && expiring() && renewedForWork()) {
            stillRenewed = new StillRenewedWarning(this);
            stillRenewed.wake();
        }
    }

    /** Reports whether the cluster may still have one of the grants. */
    boolean mayBeGranted() {
        return !revoked && grants.stream().anyMatch(grant -> !grant.gone);
    }

    private boolean leaked() {
        return threadEnded() || (handle != null && handle.refersTo(null));
    }

    private boolean threadEnded() {
        return call.thread != null && !call.thread.isAlive();
    }

    /** Warns once if no code can release the lock. It stays held, because work may depend on it (renew). */
    private void reportLeak() {
        if (handle == null || leakReported || !options.renews()) {
            return;
        }
        if (leaked() && held()) {
            engine.workers.log(Level.WARNING, "the lock on " + this + " was never released, and "
                    + (threadEnded() ? "its thread " + Text.quote(call.thread.getName()) + " has ended"
                            : "the program no longer refers to it")
                    + "; it is renewed until the client is closed. Use withLock or withLockAsync, which release it");
            leakReported = true;
        }
    }

    /** Calls a hook with the caller's lock, or with its equivalent if that has been collected. */
    private void report(BiConsumer<Hooks, HeldLock> event) {
        if (handle != null) {
            engine.events.post(hooks -> event.accept(hooks,
                    Objects.requireNonNullElseGet(handle.get(), () -> new HeldLock(this))));
        }
    }

    private void endanger(Grant grant, HoldfastException why) {
        grant.inJeopardy = true;
        if (!inJeopardy && held()) {
            engine.workers.log(Level.WARNING, "the lock on " + grant.key + " is in jeopardy: " + why.getMessage());
            report((hooks, lock) -> hooks.jeopardy(lock, why));
            inJeopardy = true;
        }
    }

    /** Advances the renewal of a grant, and returns when it next needs attention. */
    private long renew(Grant grant) {
        if (grant.keep != null && grant.keep.done) {
            renewed(grant, grant.keep);
            grant.keep = null;
        }
        boolean automatic = options.renews() || takenUntil == PAST; // several-keys
        if (grant.keep != null && !grant.inJeopardy) {
            if (!timedOut(grant.overdueAt)) {
                return grant.overdueAt;
            }
            endanger(grant, new UnavailableException("a renewal is overdue"));
        }
        if (grant.gone || grant.keep != null || (!automatic && !grant.requested)) {
            return NEVER;
        }
        long interval = Math.min(options.leaseSeconds() * SECOND / 3, MAX_RENEWAL_INTERVAL);
        long due = Math.max(grant.retryAt, grant.requested ? PAST : grant.renewedAt + interval);
        long now = Clock.now();
        if (now < due) {
            return due;
        }
        grant.keepSeconds = grant.requested ? Math.max(grant.requestedSeconds, Clock.ceil(takenUntil - now, SECOND))
                : options.leaseSeconds();
        Call keep = Call.keep(engine, grant, grant.keepSeconds, held() ? grant.validUntil : now + MAX_RENEWAL_INTERVAL);
        keep.patientUntil = grant.requested ? PAST : now + engine.sessions.renewalPatience(grant.validUntil - now);
        keep.cleanup = call.outlastsClose();
        grant.keep = keep.started(this::wake);
        grant.overdueAt = Math.max(now + patience(), keep.patientUntil);
        return grant.overdueAt;
    }

    private long patience() {
        return Math.min(options.leaseSeconds() * SECOND / 6, SECOND);
    }

    private void renewed(Grant grant, Call keep) {
        observers.forEach(Task::wake);
        if (keep.error == null) {
            grant.leased(keep.result.sentAt, grant.keepSeconds);
            grant.requested = false;
            grant.inJeopardy = false;
            if (inJeopardy && held() && grants.stream().noneMatch(other -> other.inJeopardy)) {
                report(Hooks::safe);
                inJeopardy = false;
            }
            return;
        }
        grant.retryAt = Clock.now() + patience();
        if (keep.error instanceof NotHeldException) {
            grant.gone = true;
            end.compareAndSet(null, keep.error.getMessage());
            return;
        }
        endanger(grant, keep.error);
        if (keep.error instanceof RefusedException && grant.requested) {
            refusal = keep.error;
            grant.requested = false;
        }
    }

    private void finish() {
        if (engine.holds.contains(this)) {
            sleepUntil(NEVER);
            grants.forEach(Grant::stopRenewal);
            reportEnd();
            engine.holds.remove(this);
        }
    }

    private void reportEnd() {
        if (!endReported) {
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
    }

    /** Records that a release was answered with N, and tells the hooks unless the loss was known before. */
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
