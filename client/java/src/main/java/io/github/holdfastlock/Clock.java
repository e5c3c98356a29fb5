package io.github.holdfastlock;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileInputStream;
import java.io.IOException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.LongSupplier;

/**
 * A monotonic clock in nanoseconds that keeps running while the machine is suspended.
 *
 * <p>System.nanoTime stops during a suspend on Linux and macOS, but the wall clock does not. When the two move apart,
 * the system's uptime tells a suspend from a step of the wall clock. Without an uptime, every forward step counts as a
 * suspend. That is safe for what must end in time, such as a lease. What must last long enough uses {@link #monotonic}.
 */
final class Clock {
    static final long MILLI = 1_000_000;
    static final long SECOND = 1000 * MILLI;
    /** Beyond every reading, and far enough from overflow to add a duration. */
    static final long NEVER = Long.MAX_VALUE / 2;
    static final long PAST = -NEVER;

    /** Above the resolution of the wall clock. Shorter suspends are counted once they add up to this. */
    private static final long TOLERANCE = 20 * MILLI;
    /** Only tests replace it. */
    static volatile Clock system = new Clock(System::nanoTime, System::currentTimeMillis, Clock::readUptime);

    private final LongSupplier monotonic;
    private final LongSupplier wallMillis;
    private final LongSupplier uptime;
    private final long origin;
    private final AtomicReference<Offsets> offsets;

    /** How far the other clocks were ahead of the monotonic one, and the total time spent suspended. */
    private record Offsets(long wall, long uptime, long suspended) {
        /** Returns the offsets that follow from a new measurement. */
        Offsets after(Offsets fresh) {
            long jump = fresh.wall - wall;
            if (uptime != PAST && fresh.uptime != PAST) {
                // After a restore on a host with less uptime, only the wall clock tells how much time has passed.
                boolean restored = fresh.uptime < uptime - TOLERANCE;
                if (restored) {
                    return new Offsets(fresh.wall, fresh.uptime, suspended + Math.max(jump, 0));
                }

                // On one host, only a suspend raises the uptime's offset, and only rounding lowers it. Counting from
                // the highest offset so far keeps the rounding errors from adding up.
                long highest = Math.max(uptime, fresh.uptime);
                return new Offsets(fresh.wall, highest, suspended + highest - uptime);
            }

            if (Math.abs(jump) < TOLERANCE) {
                return this; // it stays part of the next jump
            }
            return new Offsets(fresh.wall, fresh.uptime, suspended + Math.max(jump, 0));
        }
    }

    /** The uptime is PAST if it is unknown. */
    Clock(LongSupplier monotonic, LongSupplier wallMillis, LongSupplier uptime) {
        this.monotonic = monotonic;
        this.wallMillis = wallMillis;
        this.uptime = uptime;
        origin = monotonic.getAsLong();
        offsets = new AtomicReference<>(measure());
    }

    static long now() {
        return system.read();
    }

    /**
     * Returns the time without suspends, for minimum holds and release delays. It never runs ahead of the true time.
     * Its readings cannot be compared with those of {@link #now}.
     */
    static long monotonic() {
        return system.elapsed();
    }

    /** Returns a random time between half of the pause and all of it. */
    static long jitter(long pause) {
        return ThreadLocalRandom.current().nextLong(pause / 2, pause);
    }

    long read() {
        for (int attempt = 1;; attempt++) {
            Offsets known = offsets.get();
            long elapsed = elapsed();
            long wallJump = wallMillis.getAsLong() * MILLI - elapsed - known.wall;
            if (Math.abs(wallJump) < TOLERANCE) {
                return elapsed + known.suspended;
            }

            // A pause between the readings looks like a jump. It is often that of a garbage collector that has no
            // memory for measure, so read again first.
            boolean paused = elapsed() - elapsed >= TOLERANCE / 2;
            if (paused && attempt < 3) {
                continue;
            }

            // Only one thread may add this suspend. The others start again from its result.
            Offsets next = known.after(measure());
            boolean recorded = offsets.compareAndSet(known, next);
            if (recorded) {
                return elapsed() + next.suspended;
            }
        }
    }

    private long elapsed() {
        return monotonic.getAsLong() - origin;
    }

    /** Reads all clocks, and again if the thread was paused between them. */
    private Offsets measure() {
        for (int attempt = 1;; attempt++) {
            long before = elapsed();
            long wall = wallMillis.getAsLong() * MILLI;
            long up = uptime.getAsLong();

            boolean paused = elapsed() - before >= TOLERANCE / 4;
            if (!paused || attempt == 10) {
                return new Offsets(wall - before, up == PAST ? PAST : up - before, 0);
            }
        }
    }

    private static long readUptime() {
        try (var in = new FileInputStream("/proc/uptime")) {
            String line = new String(in.readNBytes(64), UTF_8);
            double seconds = Double.parseDouble(line.split(" ")[0]);
            return (long) (seconds * SECOND);
        } catch (IOException | NumberFormatException _) {
            return PAST;
        }
    }
}
