package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.System.Logger.Level;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Runs tasks, one at a time, and the I/O of their sessions, on a thread of its own. Other threads use only submit,
 * join and the volatile fields.
 */
final class Loop {
    /** Timers stop while the machine is suspended, so the loop looks at the clock at least this often. */
    private static final long MAX_SLEEP = 250 * MILLI;

    final Selector selector;
    /** Asks for a step of every job and hold. Unlike submit, setting it needs neither heap nor stack. */
    volatile boolean rescan;
    /** An error that has left the connections in an unknown state. The loop recovers from it before it goes on. */
    volatile Throwable fault;

    private final Thread thread = Workers.daemon("holdfast-io", this::run);
    private final Queue<Runnable> inbox = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean sleeping = new AtomicBoolean();
    private final AtomicLong taskIds = new AtomicLong();
    private final List<Session> unflushed = new ArrayList<>();
    private final TreeSet<Task> timers = new TreeSet<>(Loop::byWakeTime);
    private final Engine engine;
    /** Every reply that had arrived by this time has been read when a task runs. */
    private long polledAt = PAST;
    // The queue of ready tasks is linked through them, so that waking one cannot fail.
    private Task firstReady;
    private Task lastReady;
    private volatile boolean stopped;

    Loop(Engine engine) {
        this.engine = engine;
        try {
            selector = Selector.open();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** The ID breaks ties, because the set would drop a task that compares equal to another. */
    private static int byWakeTime(Task a, Task b) {
        return a.wakeAt != b.wakeAt ? Long.compare(a.wakeAt, b.wakeAt) : Long.compare(a.id, b.id);
    }

    void start() {
        thread.start();
    }

    /** Runs an idempotent action in the loop. Once that has stopped, the caller runs it, and any job fails at once. */
    void submit(Runnable action) {
        inbox.add(action);
        if (stopped) {
            synchronized (this) {
                boolean leftOver = inbox.remove(action); // otherwise the loop ran it as it stopped
                if (leftOver) {
                    action.run();
                }
            }
            return;
        }

        // A wakeup is a system call, so only one thread makes it, and only if the loop sleeps.
        boolean firstToWake = sleeping.get() && sleeping.compareAndSet(true, false);
        if (firstToWake) {
            selector.wakeup();
        }
    }

    long newTaskId() {
        return taskIds.incrementAndGet();
    }

    long polledAt() {
        return polledAt;
    }

    void wake(Task task) {
        if (task.ready) {
            return;
        }

        task.ready = true;
        if (firstReady == null) {
            firstReady = task;
        } else {
            lastReady.nextReady = task;
        }
        lastReady = task;
    }

    void schedule(Task task, long time) {
        // The set is ordered by wakeAt, so that may change only while the task is outside it.
        if (task.wakeAt < NEVER) {
            timers.remove(task);
        }

        task.wakeAt = time;
        if (time < NEVER) {
            timers.add(task);
        }
    }

    void flushLater(Session session) {
        unflushed.add(session);
    }

    /** Waits until the given time for the loop to stop, and reports whether it has. */
    boolean join(long until) {
        Workers.join(thread, until);
        return !thread.isAlive();
    }

    private long nextTimer() {
        return timers.isEmpty() ? NEVER : timers.first().wakeAt;
    }

    private void run() {
        Runnable stop = this::stop; // allocated now, because the heap may be full at the end
        while (!engine.closed()) {
            try {
                if (fault != null) {
                    recover();
                }
                turn();
            } catch (IOException | RuntimeException | Error e) {
                fault = e;
            }
        }

        Shortage.outlast(stop);
    }

    private void recover() {
        Shortage.awaitEnd();
        Throwable cause = fault;
        fault = null;

        unflushed.clear();
        engine.recover(cause);
        rescan = true;
    }

    private synchronized void stop() {
        stopped = true;
        engine.shutDown();
        runUntilIdle();

        engine.workers.shutDown();
        try {
            selector.close();
        } catch (IOException e) {
            Workers.logNow(Level.WARNING, "failed to close the selector", e);
        }
    }

    private void turn() throws IOException {
        sleep();

        // Read the replies before the timers fire, so that none that has arrived counts as missing (paused-client).
        long now = Clock.now();
        if (nextTimer() <= now) {
            selector.selectNow(); // the process may have been paused since the select
            polledAt = now;
        }
        for (SelectionKey key : selector.selectedKeys()) {
            ((Session) key.attachment()).selected();
        }
        selector.selectedKeys().clear();

        while (nextTimer() <= polledAt) {
            Task task = timers.first();
            wake(task);
            schedule(task, NEVER);
        }
        if (rescan) {
            rescan = false;
            engine.jobs.forEach(Task::wake);
            engine.holds.forEach(Task::wake);
        }

        runUntilIdle();
        engine.workers.summon(); // in case no thread could be started earlier
    }

    private void sleep() throws IOException {
        long millis = Math.ceilDiv(Math.min(nextTimer() - Clock.now(), MAX_SLEEP), MILLI);

        // Set the flag before looking at the inbox, so that a concurrent submit is either seen or wakes the selector.
        sleeping.set(true);
        Thread.interrupted(); // an interrupt would end every select at once
        boolean idle = inbox.isEmpty() && firstReady == null;
        if (idle && millis > 0) {
            selector.select(millis);
        } else {
            selector.selectNow();
        }
        sleeping.set(false);
    }

    /** Runs all that is ready, and only then writes, so that the requests of many calls share one write. */
    private void runUntilIdle() {
        do {
            runReady();
            runSubmitted();
            runReady();

            engine.owners.discard();
            while (!unflushed.isEmpty()) {
                Session session = unflushed.removeLast();
                session.flush();
            }
        } while (firstReady != null);
    }

    /** An action leaves the inbox only after it has run, so that one that a shortage interrupts is repeated. */
    private void runSubmitted() {
        for (Runnable action = inbox.peek(); action != null; action = inbox.peek()) {
            try {
                action.run();
            } catch (RuntimeException | LinkageError e) {
                fault = e; // unlike a shortage, this would happen again
            }
            inbox.remove();
        }
    }

    private void runReady() {
        while (firstReady != null) {
            Task task = firstReady;
            firstReady = task.nextReady;
            if (firstReady == null) {
                lastReady = null;
            }
            task.nextReady = null;
            task.ready = false;

            try {
                step(task);
            } catch (VirtualMachineError e) {
                wake(task); // its step is repeated once the loop has recovered
                throw e;
            }
        }
    }

    private static void step(Task task) {
        try {
            task.step();
        } catch (RuntimeException | LinkageError e) {
            task.crashed(e);
        }
    }
}
