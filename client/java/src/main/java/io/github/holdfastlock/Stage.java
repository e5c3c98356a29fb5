package io.github.holdfastlock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;

/**
 * A future whose dependent stages cancel it when they are cancelled or time out. Otherwise the lock would be
 * granted and renewed, but the stage that was to release it would never run.
 */
final class Stage<T> extends CompletableFuture<T> {
    /** The future that the call returned, or null if this is that one. */
    private final Stage<?> root;
    private final Runnable giveUp;
    /** Whether this is the future that lockAsync or lockAllAsync returned, whose lock only the caller releases. */
    private final boolean deliversLock;

    Stage(Stage<?> root, Runnable giveUp, boolean deliversLock) {
        this.root = root;
        this.giveUp = giveUp;
        this.deliversLock = deliversLock;
    }

    @Override
    public <U> CompletableFuture<U> newIncompleteFuture() {
        return new Stage<>(root == null ? this : root, giveUp, false);
    }

    @Override
    public T get() throws InterruptedException, ExecutionException {
        if (wouldRunOtherTasks()) {
            PoolWait.await(this, Clock.NEVER);
        }
        return super.get();
    }

    @Override
    public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
        if (!wouldRunOtherTasks()) {
            return super.get(timeout, unit);
        }

        PoolWait.await(this, unit.toNanos(timeout));
        if (!isDone()) {
            throw new TimeoutException();
        }
        return super.get();
    }

    @Override
    public T join() {
        if (wouldRunOtherTasks()) {
            PoolWait.awaitUninterruptibly(this);
        }
        return super.join();
    }

    /** Reports whether the inherited get and join would run tasks of a pool on this thread while they wait. */
    private boolean wouldRunOtherTasks() {
        return !isDone() && ForkJoinTask.inForkJoinPool();
    }

    /**
     * Handles a wait that a pool has refused, and returns whether the waiter should throw the error.
     *
     * <p>A future that delivers a lock fails, because its waiter will not be there to release the lock. If that future
     * has completed first, the waiter takes its outcome instead. Every other future goes on, because failing it could
     * cancel a release, or the stage that is to make one.
     */
    boolean abandonWait(Throwable error) {
        if (!deliversLock) {
            return true;
        }
        return completeExceptionally(error);
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
        return end(() -> super.cancel(mayInterruptIfRunning));
    }

    @Override
    public boolean complete(T value) {
        return end(() -> super.complete(value));
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        return end(() -> super.completeExceptionally(error));
    }

    /** Gives up the job first, because the completion runs the caller's handlers, which may block. */
    private boolean end(BooleanSupplier completion) {
        if (isDone()) {
            return completion.getAsBoolean();
        }

        giveUp.run();
        try {
            return completion.getAsBoolean();
        } finally {
            if (root != null) {
                root.cancel(false);
            }
        }
    }
}
