package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.NEVER;

import java.util.List;

/** A task that ends with a result or an error. A step may throw the error. */
abstract class Job<T> extends Task {
    T result;
    HoldfastException error;
    boolean done;
    /** Whether it cleans up or protects running work, so that a closing client waits for it instead of ending it. */
    boolean cleanup;
    /** Set by a caller that will not take the result. See {@link Loop#rescan}. */
    volatile boolean abandoned;
    /** What {@link Hooks#done} is told, once for each key. */
    String operation;
    List<String> reportedKeys = List.of();

    private Runnable listener;
    private boolean notified;

    Job(Engine engine) {
        super(engine);
    }

    /** Takes a step of a job that is not done. */
    abstract void advance();

    /** Frees what the job still holds. */
    void ended() { }

    /** Is called when the loop goes on after a shortage. */
    void recovered() { }

    /** Ends the job because its caller has given up or the client is closing. */
    void cancel() {
        fail(engine.interruption());
    }

    /** Names the job for {@link Hooks#done}. */
    final Job<T> reportedAs(String name, List<String> keys) {
        operation = name;
        reportedKeys = keys;
        return this;
    }

    /** Returns those of reportedKeys that the outcome is about. Any thread may call it. */
    List<String> keysOfOutcome() {
        return reportedKeys;
    }

    /** Starts the job, unless this throws. The listener, which must be idempotent, runs in the loop when it is done. */
    final void start(Runnable whenDone) {
        listener = whenDone;
        try {
            engine.jobs.add(this);
        } catch (OutOfMemoryError e) {
            engine.jobs.remove(this); // a set grows after it has taken the element
            throw e;
        }

        boolean tooLate = engine.closed() || (engine.closing() && !cleanup);
        if (tooLate) {
            fail(engine.interruption());
        } else {
            wake();
        }
    }

    @Override
    final void step() {
        if (abandoned && !done) {
            cancel();
        }

        if (done) {
            notifyEnd();
        } else {
            advance();
        }
    }

    @Override
    final void crashed(Throwable cause) {
        if (cause instanceof HoldfastException outcome) {
            fail(outcome);
        } else {
            var unknown = new IndeterminateException("internal error: " + cause);
            unknown.initCause(cause);
            fail(unknown);
        }
    }

    final void succeed(T value) {
        finish(value, null);
    }

    void fail(HoldfastException cause) {
        finish(null, cause);
    }

    private void finish(T value, HoldfastException cause) {
        if (!done) {
            done = true;
            result = value;
            error = cause;
        }
        notifyEnd();
    }

    private void notifyEnd() {
        if (notified) {
            return;
        }

        sleepUntil(NEVER);
        engine.stopWaiting(this);
        ended();
        if (listener != null) {
            listener.run();
        }

        // This comes last, so that the next step repeats the above if a shortage has interrupted it.
        notified = true;
        listener = null; // it may refer to a future, whose lock must become unreachable with it
        engine.jobs.remove(this);
    }
}
