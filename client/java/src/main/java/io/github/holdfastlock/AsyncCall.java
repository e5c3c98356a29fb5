package io.github.holdfastlock;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiPredicate;
import java.util.function.Function;

/**
 * Passes the outcome of a job to a future, on a worker and through any shortage of memory.
 *
 * @param <T> the job's result
 * @param <V> what is delivered for it
 * @param <R> the future's result
 */
final class AsyncCall<T, V, R> {
    private final Job<T> job;
    private final Function<T, V> deliver;
    private final BiPredicate<CompletableFuture<R>, V> accept;
    private final long began = Clock.now();
    private final Stage<R> future;
    /** Whether the choice between delivery and cancellation has been made. */
    private final AtomicBoolean decided = new AtomicBoolean();

    private boolean reported;
    private V value;
    private Throwable error;

    /** Accept sees to the future's completion, and reports whether the value has an owner. It may be repeated. */
    AsyncCall(Job<T> job, Function<T, V> deliver, BiPredicate<CompletableFuture<R>, V> accept) {
        this.job = job;
        this.deliver = deliver;
        this.accept = accept;

        boolean deliversLock = job instanceof Acquire acquire && !acquire.scoped();
        future = new Stage<>(null, this::giveUp, deliversLock);
    }

    CompletableFuture<R> start() {
        // These are allocated now, while a failure can still reach the caller.
        Runnable complete = this::complete;
        Runnable onWorker = () -> {
            boolean givenUp = decided.getAndSet(true);
            if (!givenUp) {
                Shortage.outlast(complete);
            }
        };

        try {
            job.engine.loop.submit(() -> job.start(() -> job.engine.workers.execute(onWorker)));
        } catch (Error e) {
            job.abandoned = true;
            job.engine.loop.rescan = true;
            throw e;
        }
        return future;
    }

    private void complete() {
        // This method is repeated after a shortage, but the value is delivered and reported once.
        if (!reported) {
            try {
                error = job.error;
                value = error == null ? deliver.apply(job.result) : null;
            } catch (RuntimeException | LinkageError e) {
                error = e;
                cancel();
            }
            job.engine.events.done(job, began, error);
            reported = true;
        }

        if (error != null) {
            future.completeExceptionally(error);
            return;
        }

        boolean hasOwner = accept.test(future, value);
        if (!hasOwner) {
            cancel();
        }
    }

    private void giveUp() {
        boolean alreadyDecided = decided.getAndSet(true);
        if (!alreadyDecided) {
            cancel();
            job.engine.workers.execute(() -> job.engine.events.done(job, began, new CancellationException()));
        }
    }

    private void cancel() {
        job.abandoned = true;
        try {
            job.engine.loop.submit(job::cancel);
        } catch (Error _) {
            job.engine.loop.rescan = true;
        }
    }
}
