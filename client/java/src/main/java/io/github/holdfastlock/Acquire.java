package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;

import java.lang.ref.WeakReference;
import java.util.List;

/** One call for one or several keys, which it claims in turn under one deadline (one-deadline, several-keys). */
final class Acquire extends Job<Hold> {
    /** A key that has waited this long for the others starts a new lease, unless renewal is automatic. */
    private static final long STALE_AFTER = 100 * MILLI;

    final LockOptions options;
    final long began = Clock.now();
    /** No attempt that waits is sent after this time. */
    final long sendUntil;
    /** No reply is awaited, and no grant delivered, after this time. */
    final long deadline;
    /** The only thread that can release the lock, or null. */
    final Thread thread;
    /** Whether the wait has ended without an answer, although a leader can be asked now. */
    boolean missedLeader;

    private final Releaser releaser;
    private final List<Key> keys;
    private final Hold hold;
    /** The key at which the call failed, if its claim did. */
    private volatile Key failedKey;
    private Claim claim;
    /** Until when the call waits for the renewals of startMinimum. It is PAST until all keys are granted. */
    private long extendUntil = PAST;

    /** What releases the lock: any code that has it, the calling thread, or the client after a function. */
    enum Releaser { CALLER, THREAD, SCOPE }

    Acquire(Engine engine, List<Key> keys, LockOptions options, Releaser releaser) {
        super(engine);
        reportedAs("acquire", keys.stream().map(Key::text).toList());
        thread = releaser == Releaser.THREAD ? Thread.currentThread() : null;
        this.releaser = releaser;
        this.keys = keys;
        this.options = options.validated();

        deadline = began + options.waitNanos() + Engine.TRANSPORT_TIMEOUT;
        sendUntil = options.waitNanos() > 0 ? began + options.waitNanos() : deadline;

        hold = new Hold(this);
        hold.observers.add(this);
    }

    boolean scoped() {
        return releaser == Releaser.SCOPE;
    }

    boolean releasedByCaller() {
        return releaser == Releaser.CALLER;
    }

    /** Reports whether a release is sure to follow the work, so that renewals may go on after a loss. */
    boolean renewsAfterLoss() {
        return options.renews() && (!releasedByCaller() || options.renewsAfterLoss());
    }

    /** Reports whether closing the client leaves the release to the end of the work (renew-after-close). */
    boolean outlastsClose() {
        // A Lock view needs the option too: a thread may hold one for the client's whole life, and never unlock it.
        boolean untilRelease = options.renews() && options.renewsAfterLoss();
        return scoped() || (untilRelease && !engine.config.releaseOnClose());
    }

    @Override
    void advance() {
        if (!hold.held()) {
            throw new IndeterminateException(hold.loss().getMessage() + ", before the call could return it");
        }

        // Earlier keys may have used up the wait, which says nothing about this key or the cluster (several-keys).
        boolean followsOthers = !hold.grants.isEmpty();
        if (followsOthers && claim.missedWait()) {
            startClaim(claim.withoutWait());
        }

        if (claim != null && claim.error != null) {
            failedKey = keys.get(hold.grants.size());
            throw claim.error;
        }
        if (claim != null && claim.skip != null) {
            succeed(hold);
            return;
        }
        if (claim != null && claim.result != null) {
            hold.add(claim.result);
        }

        if (hold.grants.size() == keys.size()) {
            complete();
        } else if (claim == null || claim.done) {
            claimNextKey();
        }
    }

    private void claimNextKey() {
        int index = hold.grants.size();
        // The time spent on other keys earns no place in this queue.
        long queuedSince = index == 0 ? began : Clock.now();

        // A caller that dies while it waits for a later key has done no work, so only the last needs the long lease.
        long leaseSeconds = index == keys.size() - 1 ? options.coveringLeaseSeconds() : options.leaseSeconds();

        startClaim(new Claim(this, keys.get(index), queuedSince, leaseSeconds));
    }

    private void startClaim(Claim next) {
        next.start(this::wake);
        claim = next;
    }

    /** Starts the hold times once all keys are granted, and succeeds when the leases cover the minimum. */
    private void complete() {
        if (extendUntil == PAST) {
            hold.startMaximum(Clock.now());
            startMinimum();
        }

        if (hold.refusal != null) {
            throw hold.refusal;
        }
        if (hold.renewalRequested() && !timedOut(extendUntil)) {
            sleepUntil(extendUntil);
        } else {
            succeed(hold); // an outage is no reason to skip the work, so a renewal goes on in the background
        }
    }

    /** Starts the minimum hold of all keys, and has the cluster record it in their leases (minimum-hold). */
    private void startMinimum() {
        long now = Clock.now();
        long minimum = options.atLeastNanos();
        hold.takenUntil = Clock.monotonic() + minimum;

        Grant last = claim.result;
        for (Grant grant : hold.grants) {
            // An earlier key has spent part of its lease while the call waited for the last.
            boolean stale = !options.renews() && grant.renewedAt < last.renewedAt - STALE_AFTER;
            if (grant != last && (minimum > 0 || stale)) {
                grant.renewer.request(options.leaseSeconds());
            }
        }
        hold.wake();

        // Leave half of the time, so that the lock can still be delivered if no renewal is answered.
        long timeToDeliver = Math.min(deadline, hold.validUntil()) - now;
        extendUntil = now + Math.min(timeToDeliver / 2, Engine.TRANSPORT_TIMEOUT);
    }

    /** Makes the final validity check, on the thread that returns the lock (late-grant). A skip gives null. */
    HeldLock deliver(Hold granted) {
        if (claim.skip != null) {
            engine.nextTickWarning.warnIfDue(keys.getFirst(), options.periodMillis(), began, claim.skip);
            return null;
        }
        if (Clock.now() >= deadline || !granted.held()) {
            String why = granted.isLost() ? ": " + granted.loss().getMessage() : "";
            throw new IndeterminateException("the grant was delivered too late and is being released" + why)
                    .during(name());
        }

        var lock = new HeldLock(granted);
        // A weak reference lets the hold notice a lock that the program has dropped.
        granted.handle = new WeakReference<>(lock);
        return lock;
    }

    @Override
    List<String> keysOfOutcome() {
        return failedKey == null ? reportedKeys : List.of(failedKey.text());
    }

    /** Leaves nothing behind, even if the job has succeeded. */
    @Override
    void cancel() {
        if (done) {
            hold.discard();
        } else {
            super.cancel();
        }
    }

    @Override
    void ended() {
        hold.observers.remove(this);
        if (error == null) {
            return;
        }

        error.during(name());
        if (claim != null && claim.result != null) {
            hold.add(claim.result); // it may have been granted since the last step, and must be released too
        } else if (claim != null) {
            claim.giveUp();
        }
        hold.discard();
    }

    private String name() {
        return "acquire " + keys.get(Math.min(hold.grants.size(), keys.size() - 1));
    }
}
