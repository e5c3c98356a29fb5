package io.github.holdfastlock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.function.Function;

/**
 * Runs a job for a caller outside the loop: blocking, or behind a future. Whatever keeps the result from reaching the
 * caller cancels the job.
 *
 * <p>A blocking call waits on a latch, as ReentrantLock does. In a ForkJoinPool, CompletableFuture.join would run other
 * tasks on the waiting thread, and they would count as holders of that thread's locks.
 */
final class Calls {
    private Calls() { }

    /** Waits with or without regard to interrupts. */
    interface Waiter<E extends Exception> {
        void await(CountDownLatch done) throws E;
    }

    /** Waits for the job. An interrupt cancels it. */
    static <T> T await(Job<T> job) throws InterruptedException {
        checkInterrupt();
        return await(job, CountDownLatch::await, Function.identity());
    }

    /** Waits for the job, and preserves an interrupt. */
    static <T> T awaitUninterruptibly(Job<T> job) {
        return await(job, Calls::uninterruptibly, Function.identity());
    }

    /** Waits for the job, and returns what deliver makes of its result. */
    static <T, R, E extends Exception> R await(Job<T> job, Waiter<E> waiter, Function<T, R> deliver) throws E {
        Engine engine = job.engine;
        long began = Clock.now();
        var done = new CountDownLatch(1);

        try {
            engine.loop.submit(() -> job.start(done::countDown));
            waiter.await(done);
            if (job.error != null) {
                job.error.fillInStackTrace(); // the loop's stack would not show the caller
                throw job.error;
            }

            R result = deliver.apply(job.result);
            engine.events.done(job, began, null);
            return result;
        } catch (Exception | Error e) {
            // The job may still run or hold a grant. Without room to submit, the flags alone cancel it.
            if (e != job.error) {
                job.abandoned = true;
                try {
                    engine.loop.submit(job::cancel);
                } catch (Error _) {
                    engine.loop.rescan = true;
                }
            }

            engine.events.done(job, began, e);
            throw e;
        }
    }

    static void checkInterrupt() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }

    static void uninterruptibly(CountDownLatch done) {
        boolean interrupted = false;
        try {
            while (done.getCount() > 0) {
                try {
                    done.await();
                } catch (InterruptedException _) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Returns a future that a worker completes. If anything else completes it first, the job is cancelled. */
    static <T, R> CompletableFuture<R> future(Job<T> job, Function<T, R> deliver) {
        return new AsyncCall<T, R, R>(job, deliver, (future, result) -> {
            // Ask the future afterwards: on a repeat, complete returns false although the result was delivered.
            future.complete(result);
            return !future.isCompletedExceptionally() && future.getNow(null) == result;
        }).start();
    }
}
