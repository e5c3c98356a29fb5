package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/** The daemon threads for all that may block. A blocked task delays no other, yet a burst needs few threads. */
final class Workers implements Executor {
    /** How long a closing client waits for its lookups. */
    private static final long LOOKUP_TIMEOUT = SECOND / 10;

    private final Set<Thread> threads = ConcurrentHashMap.newKeySet();
    private final Set<Thread> lookingUp = ConcurrentHashMap.newKeySet();
    private final Queue<Runnable> queue = new ConcurrentLinkedQueue<>();
    /** Whether a thread is on its way to the queue. */
    private final AtomicBoolean coming = new AtomicBoolean();
    /** Keeps one thread, so that the client can reconnect and complete futures while no other can be started. */
    private final ExecutorService pool =
            new ThreadPoolExecutor(1, Integer.MAX_VALUE, 1, TimeUnit.MINUTES, new SynchronousQueue<>(), this::create);

    private Thread create(Runnable task) {
        threads.removeIf(thread -> !thread.isAlive());
        Thread thread = daemon("holdfast-worker", () -> {
            try {
                task.run();
            } catch (OutOfMemoryError _) {
                // It was idle, and the pool replaces it. The program's handler of uncaught errors might exit.
            }
        });

        threads.add(thread);
        return thread;
    }

    static Thread daemon(String name, Runnable task) {
        var thread = new Thread(null, task, name, 0, false); // it inherits none of the caller's thread locals
        thread.setDaemon(true);
        return thread;
    }

    /** Waits for a thread until the given time, and preserves an interrupt. */
    static void join(Thread thread, long until) {
        boolean interrupted = false;
        while (thread.isAlive() && Clock.now() < until) {
            try {
                TimeUnit.NANOSECONDS.timedJoin(thread, until - Clock.now());
            } catch (InterruptedException _) {
                interrupted = true;
            }
        }

        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Logs on the calling thread. A failure to log never changes the outcome of a call. */
    static void logNow(Level level, String message, Throwable cause) {
        try {
            System.getLogger(Workers.class.getPackageName()).log(level, message, cause);
        } catch (RuntimeException | Error _) {
            // There is nowhere to report it.
        }
    }

    /** Logs on a worker, because a log handler may block. */
    void log(Level level, String message) {
        execute(() -> logNow(level, message, null));
    }

    /** Runs the task on a worker, or on the calling thread once the client is closed. */
    @Override
    public void execute(Runnable task) {
        if (pool.isShutdown()) {
            run(task);
        } else {
            queue.add(task);
            summon();
        }
    }

    /** Runs a name lookup. It cannot be interrupted, so {@link #awaitEnd} leaves a slow one behind. */
    void executeLookup(Runnable lookup) {
        execute(() -> {
            try {
                lookingUp.add(Thread.currentThread());
            } catch (OutOfMemoryError _) {
                // The lookup must run all the same, because dialers wait for it.
            }

            try {
                lookup.run();
            } finally {
                lookingUp.remove(Thread.currentThread());
            }
        });
    }

    /** Sends a thread to the queue. If none can be started, the tasks wait for a busy one or for the next call. */
    void summon() {
        boolean claimed = claimQueue();
        if (!claimed) {
            return;
        }

        try {
            pool.execute(this::work);
        } catch (RejectedExecutionException _) { // the client is closed
            coming.set(false);
            for (Runnable task = queue.poll(); task != null; task = queue.poll()) {
                run(task);
            }
        } catch (VirtualMachineError _) {
            coming.set(false);
        }
    }

    /** Makes the caller responsible for the next task, unless there is none or a thread is already on its way. */
    private boolean claimQueue() {
        return !queue.isEmpty() && coming.compareAndSet(false, true);
    }

    private void work() {
        boolean claimed = true;
        while (claimed) {
            coming.set(false);
            Runnable task = queue.poll();
            summon(); // this task may block, so the rest of the queue gets another thread

            if (task != null) {
                run(task);
                Thread.interrupted(); // a callback's interrupt must not reach the next one
            }
            claimed = claimQueue();
        }
    }

    static void run(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException | Error e) {
            logNow(Level.ERROR, "a callback failed", e);
        }
    }

    /** Lets the threads end once the queue is empty. */
    void shutDown() {
        pool.shutdown();
        summon();
    }

    /** Waits for all other workers to end, and interrupts those that take more than a second. */
    void awaitEnd() {
        var others = new ArrayList<>(threads);
        others.remove(Thread.currentThread());

        long lookupsUntil = Clock.now() + LOOKUP_TIMEOUT;
        others.forEach(thread -> join(thread, lookupsUntil));
        others.removeAll(lookingUp);

        long until = Clock.now() + SECOND;
        others.forEach(thread -> join(thread, until));
        others.forEach(Thread::interrupt);
        others.forEach(thread -> join(thread, until + 2 * SECOND));

        if (others.stream().anyMatch(Thread::isAlive)) {
            logNow(Level.WARNING, "a callback ignores its interrupt and outlives the client", null);
        }
    }
}
