package io.github.holdfastlock;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** An event that happens at most once. Unlike a CompletableFuture, it runs no other task on a thread that waits. */
final class Signal {
    private final Workers workers;
    private final CountDownLatch decided = new CountDownLatch(1);
    private final List<Runnable> callbacks = new ArrayList<>();
    private boolean raised;
    // The numbers of callbacks.
    private int started;
    private int returned;

    Signal(Workers workers) {
        this.workers = workers;
    }

    /** Decides, unless that has been done, whether the event has happened or never will. */
    synchronized void decide(boolean happened) {
        if (decided.getCount() > 0) {
            raised = happened;
            decided.countDown();
        }

        // A callback leaves the list only once it has started, so that a repeat after a shortage loses none.
        while (raised && !callbacks.isEmpty()) {
            workers.execute(callbacks.getFirst());
            started++;
            callbacks.removeFirst();
        }
    }

    /** Runs the callback on a worker when the event has happened. */
    void then(Runnable callback) {
        Runnable counted = () -> run(callback);
        synchronized (this) {
            if (!raised) {
                callbacks.add(counted);
                return;
            }
            started++;
        }

        workers.execute(counted);
    }

    private void run(Runnable callback) {
        try {
            callback.run();
        } finally {
            synchronized (this) {
                returned++;
            }
        }
    }

    /** Waits until the given time for the callbacks that were started, and reports whether there were any. */
    boolean awaitCallbacks(long until) {
        while (true) {
            synchronized (this) {
                if (returned >= started || Clock.now() >= until) {
                    return started > 0;
                }
            }

            Thread.interrupted(); // it is taken to be a callback's, and would end every pause at once
            LockSupport.parkNanos(Clock.MILLI);
        }
    }

    /** Waits for the decision, but may return sooner. */
    void await(long nanos) throws InterruptedException {
        try {
            decided.await(nanos, TimeUnit.NANOSECONDS);
        } catch (OutOfMemoryError _) { // a leader that only waits must not fail for the rest of the program
            LockSupport.parkNanos(nanos);
        }
    }
}
