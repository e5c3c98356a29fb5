package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.SECOND;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.locks.LockSupport;

/**
 * Waits for a future on a thread of a ForkJoinPool. A CompletableFuture would run other tasks on that thread. They
 * would re-enter its Lock views, or wait for a key that only the task beneath them can release. This class parks the
 * thread instead, and lets the pool add another, because the future may depend on a task in the pool's queue.
 */
final class PoolWait implements ForkJoinPool.ManagedBlocker {
    private final CompletableFuture<?> future;
    private final long until;

    private PoolWait(CompletableFuture<?> future, long nanos) {
        this.future = future;
        until = Clock.monotonic() + Math.max(0, Math.min(nanos, NEVER));
    }

    /** Returns when the future is done or the time has passed. */
    static void await(CompletableFuture<?> future, long nanos) throws InterruptedException {
        Calls.checkInterrupt();
        Thread thread = Thread.currentThread();

        // A callback cannot be removed from a future, but anyOf unlinks itself once another of its futures completes.
        var left = new CompletableFuture<Void>();
        try {
            CompletableFuture.anyOf(future, left).whenComplete((result, error) -> LockSupport.unpark(thread));
            ForkJoinPool.managedBlock(new PoolWait(future, nanos));
        } finally {
            left.complete(null);
        }
    }

    @Override
    public boolean isReleasable() {
        return future.isDone() || Clock.monotonic() >= until;
    }

    @Override
    public boolean block() throws InterruptedException {
        while (!isReleasable()) {
            Calls.checkInterrupt();
            // A shortage of memory can make the future drop the callback, so look again every second.
            LockSupport.parkNanos(future, Math.min(until - Clock.monotonic(), SECOND));
        }
        return true;
    }
}
