package io.github.holdfastlock;

import java.time.Duration;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** Calls the program's hooks, if it has any, outside the loop. */
final class Events {
    private static final int MAX_QUEUED = 1 << 16;
    /**
     * Identifies the call of a hook that is running on each thread. Reading a ThreadLocal or a ScopedValue can
     * allocate, and a program must be able to check its lock while the heap is full.
     */
    private static final Map<Thread, Object> HOOK_RUNS = new ConcurrentHashMap<>();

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

        boolean queued = queue.offer(() -> runHook(event));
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

    private void runHook(Consumer<Hooks> event) {
        Thread thread = Thread.currentThread();
        boolean outermost = HOOK_RUNS.putIfAbsent(thread, new Object()) == null; // done can run inside a hook
        try {
            event.accept(hooks);
        } finally {
            if (outermost) {
                HOOK_RUNS.remove(thread);
            }
        }
    }

    /** Returns what identifies the call of a hook that is running on this thread, or null. */
    static Object runningHook() {
        return HOOK_RUNS.get(Thread.currentThread());
    }

    /** Reports the end of a call on this thread. */
    void done(Job<?> job, long began, Throwable error) {
        if (hooks != null) {
            Duration took = Duration.ofNanos(Clock.now() - began);
            for (String key : job.keysOfOutcome()) {
                Workers.run(() -> runHook(_ -> hooks.done(job.operation, key, took, error)));
            }
        }
    }
}
