package io.github.holdfastlock;

import java.time.Duration;
import java.util.Queue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** Calls the program's hooks, if it has any, outside the loop. */
final class Events {
    private static final int MAX_QUEUED = 1 << 16;

    private final Hooks hooks;
    private final Workers workers;
    private final Queue<Runnable> queue = new LinkedBlockingQueue<>(MAX_QUEUED);
    private final AtomicBoolean consuming = new AtomicBoolean();

    Events(Hooks hooks, Workers workers) {
        this.hooks = hooks;
        this.workers = workers;
    }

    /** Calls a hook on a worker, after all earlier ones. */
    void post(Consumer<Hooks> event) {
        if (hooks == null) {
            return;
        }

        boolean queued = queue.offer(() -> event.accept(hooks));
        if (queued && !consuming.get()) {
            workers.execute(this::consume);
        }
    }

    private void consume() {
        // Look again after each round, because an event that was posted just before its end has started no worker.
        while (!queue.isEmpty()) {
            boolean onlyConsumer = consuming.compareAndSet(false, true);
            if (!onlyConsumer) {
                return;
            }

            try {
                for (Runnable event = queue.poll(); event != null; event = queue.poll()) {
                    Workers.run(event);
                }
            } finally {
                consuming.set(false);
            }
        }
    }

    /** Reports the end of a call on this thread. */
    void done(Job<?> job, long began, Throwable error) {
        if (hooks != null) {
            Duration took = Duration.ofNanos(Clock.now() - began);
            job.keysOfOutcome().forEach(key -> Workers.run(() -> hooks.done(job.operation, key, took, error)));
        }
    }
}
