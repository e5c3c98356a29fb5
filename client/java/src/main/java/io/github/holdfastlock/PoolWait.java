package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.SECOND;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.locks.LockSupport;

/**
 * Waits for a future on a thread of a ForkJoinPool. A CompletableFuture would run other tasks on that thread. They
 * would re-enter its Lock views, or wait for a key that only the task beneath them can release. This class parks the
 * thread instead, and lets the pool add another, because the future may depend on a task in the pool's queue.
 */
final class PoolWait implements ForkJoinPool.ManagedBlocker {
    private final Stage<?> future;
    private final long until;
    private final boolean interruptible;
    /** Whether the thread was interrupted. Its flag stays clear during the wait, so that it can park. */
    private boolean interrupted;

    private PoolWait(Stage<?> future, long nanos, boolean interruptible) {
        this.future = future;
        this.interruptible = interruptible;
        until = Clock.monotonic() + Math.clamp(nanos, 0, NEVER);
    }

    /** Returns when the future is done or the time has passed. */
    static void await(Stage<?> future, long nanos) throws InterruptedException {
        new PoolWait(future, nanos, true).run();
        if (!future.isDone()) {
            Calls.checkInterrupt();
        }
    }

    /** Returns when the future is done, and preserves an interrupt. */
    static void awaitUninterruptibly(Stage<?> future) {
        new PoolWait(future, NEVER, false).run();
    }

    /** Calls managedBlock only once, because a new call would spin if the interrupt came from shutdownNow. */
    private void run() {
        Thread thread = Thread.currentThread();

        // A callback cannot be removed from a future, but anyOf unlinks itself once another of its futures completes.
        var left = new CompletableFuture<Void>();
        try {
            CompletableFuture.anyOf(future, left).whenComplete((_, _) -> LockSupport.unpark(thread));
            ForkJoinPool.managedBlock(this);
        } catch (InterruptedException _) { // the pool is stopping
            interrupted = true;
            block();
        } catch (RejectedExecutionException | OutOfMemoryError noSpareThread) {
            // Parking without a spare thread could deadlock the pool.
            boolean abandoned = future.abandonWait(noSpareThread);
            if (abandoned) {
                throw noSpareThread;
            }
        } finally {
            if (interrupted) {
                thread.interrupt();
            }
            left.complete(null);
        }
    }

    @Override
    public boolean isReleasable() {
        interrupted |= Thread.interrupted();
        return future.isDone() || Clock.monotonic() >= until || (interruptible && interrupted);
    }

    @Override
    public boolean block() {
        while (!isReleasable()) {
            // A shortage of memory can make the future drop the callback, so look again every second.
            LockSupport.parkNanos(future, Math.min(until - Clock.monotonic(), SECOND));
        }
        return true;
    }
}
