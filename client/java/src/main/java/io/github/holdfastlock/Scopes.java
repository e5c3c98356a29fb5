package io.github.holdfastlock;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.function.Function;

/** Runs the program's functions under a lock, and releases it when they have ended. */
final class Scopes {
    private Scopes() { }

    static <T, E extends Exception> T run(HeldLock lock, HoldfastClient.Work<T, E> work)
            throws E, InterruptedException {
        T result = perform(lock, work);
        lock.close();
        return result;
    }

    /** Runs the work of once, and returns its result only if the success is recorded (once-result). */
    static <T, E extends Exception> T runOnce(HeldLock lock, HoldfastClient.Work<T, E> work)
            throws E, InterruptedException {
        T result = perform(lock, work);
        Outcome outcome = lock.hold.grants.getFirst().outcome;
        if (outcome == Outcome.SUCCEEDED) {
            Recording.await(lock);
            return result;
        }

        lock.close(); // it throws if the lock was lost
        if (outcome == Outcome.FAILED) {
            throw LazyResults.failureOf(result);
        }

        String noSuccess = ", so its run does not count as a success";
        if (outcome == Outcome.STOPPED) {
            Thread.interrupted(); // the exception takes the place of the flag
            throw new InterruptedException("the job " + lock.hold + " was interrupted" + noSuccess);
        }
        String why = outcome == Outcome.OVERRAN ? "it reached its maximum hold time" : "its lease was about to expire";
        throw new LockLostException("the job " + lock.hold + " had to stop because " + why + noSuccess);
    }

    /**
     * Runs the work, and releases the lock if it fails. Unlike try-with-resources, this copes with the JVM throwing the
     * same OutOfMemoryError twice.
     */
    private static <T, E extends Exception> T perform(HeldLock lock, HoldfastClient.Work<T, E> work)
            throws E, InterruptedException {
        T result;
        try {
            noteStart(lock);
            result = work.run(lock);
            LazyResults.check(result, lock.hold.options);
            noteEnd(lock, Thread.currentThread().isInterrupted(), returnedFailure(lock, result));
        } catch (Throwable failure) {
            try {
                noteEnd(lock, failure instanceof InterruptedException || Thread.currentThread().isInterrupted(), true);
                lock.close();
            } catch (HoldfastException e) {
                failure.addSuppressed(e);
            }
            throw failure;
        }
        return result;
    }

    /** Reports whether the function of a job has returned a future that had already failed. */
    private static boolean returnedFailure(HeldLock lock, Object result) {
        return lock.hold.options.isJob() && LazyResults.failureOf(result) != null;
    }

    private static void noteStart(HeldLock lock) {
        lock.hold.grants.getFirst().outcome = Outcome.UNKNOWN;
    }

    /** Decides what the release of a job reports. It allocates nothing. */
    private static void noteEnd(HeldLock lock, boolean cancelled, boolean failed) {
        if (lock.hold.options.isJob()) {
            lock.hold.grants.getFirst().outcome = Outcome.ofWork(lock, cancelled, failed);
        }
    }

    static <T> CompletableFuture<T> runAsync(Acquire call,
            Function<? super HeldLock, ? extends CompletionStage<T>> work) {
        return new AsyncCall<Hold, HeldLock, T>(call, call::deliver, (future, lock) -> {
            if (future.isDone()) { // the caller has given up, so the work must not start
                return false;
            }

            new AsyncScope<>(lock, future).run(work);
            return true;
        }).start();
    }

    /** Releases a lock after a stage, and then completes a future. It allocates what it needs before the work. */
    private static final class AsyncScope<T> {
        private final HeldLock lock;
        private final CompletableFuture<T> future;
        private final Runnable subscribe = this::subscribe;
        private final Runnable release = this::release;
        private final Runnable complete = this::complete;

        private CompletionStage<T> stage;
        private CompletableFuture<Void> released;
        private T result;
        private Throwable failure;
        private Throwable releaseFailure;

        AsyncScope(HeldLock lock, CompletableFuture<T> future) {
            this.lock = lock;
            this.future = future;
        }

        void run(Function<? super HeldLock, ? extends CompletionStage<T>> work) {
            try {
                noteStart(lock);
                stage = Objects.requireNonNull(work.apply(lock), "the function returned null instead of a stage");
                Shortage.outlast(subscribe);
            } catch (Throwable e) {
                ended(null, e);
            }
        }

        private void subscribe() {
            stage.whenComplete(this::ended);
        }

        private void ended(T value, Throwable error) {
            boolean failed = true;
            try {
                failure = error;
                result = LazyResults.check(value, lock.hold.options);
                failed = error != null || returnedFailure(lock, value);
            } catch (RuntimeException | Error e) {
                failure = e;
            }

            noteEnd(lock, future.isDone(), failed); // only the caller can have completed the future
            Shortage.outlast(release);
        }

        private void release() {
            if (released == null) { // this method is repeated after a shortage
                released = lock.releaseAsync();
            }

            released.whenComplete((_, error) -> {
                releaseFailure = error;
                Shortage.outlast(complete);
            });
        }

        private void complete() {
            Throwable loss = lockFailure();
            if (failure != null && loss != null) {
                boolean wrapped = failure instanceof CompletionException && failure.getCause() != null;
                Throwable original = wrapped ? failure.getCause() : failure;
                original.addSuppressed(loss);
            }

            if (failure != null) {
                future.completeExceptionally(failure);
            } else if (loss != null) {
                future.completeExceptionally(loss);
            } else {
                future.complete(result);
            }
        }

        /** Returns the loss of the lock, the failure of its release, or null. An unanswered release is only logged. */
        private Throwable lockFailure() {
            if (HeldLock.isUnanswered(releaseFailure)) {
                HeldLock.logUnanswered(releaseFailure);
            } else if (releaseFailure != null) {
                return releaseFailure;
            }
            return lock.hold.loss();
        }
    }
}
