package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;

/**
 * A state machine. Each step examines the whole state, so a needless wake-up is harmless.
 *
 * <p>Any allocation may throw OutOfMemoryError. The loop then closes every session and repeats the step, so a step must
 * record that something is done only after doing it.
 */
abstract class Task {
    final Engine engine;

    // The loop's bookkeeping.
    final long id;
    long wakeAt = NEVER;
    boolean ready;
    Task nextReady;

    Task(Engine engine) {
        this.engine = engine;
        id = engine.loop.newTaskId();
    }

    abstract void step();

    /** Handles an exception from a step. */
    void crashed(Throwable error) {
        engine.workers.execute(() -> Workers.logNow(Level.ERROR, "internal error", error));
        sleepUntil(Clock.now() + SECOND);
    }

    final void wake() {
        engine.loop.wake(this);
    }

    /** Asks for a step at the given time at the latest. This replaces the previous request. */
    final void sleepUntil(long time) {
        engine.loop.schedule(this, time);
    }

    /** Reports whether all replies that had arrived by the given time have been read (paused-client). */
    final boolean timedOut(long time) {
        return engine.loop.polledAt() >= time;
    }
}
