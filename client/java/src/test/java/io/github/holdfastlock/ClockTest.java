package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Random;
import java.util.function.LongSupplier;
import org.junit.jupiter.api.Test;

class ClockTest {
    /** The tolerance of the clock, and the resolutions of the uptime and the wall clock. */
    private static final long MAX_ERROR = 31 * MILLI;

    private final Random random = new Random(1);
    private long monotonic = -5 * SECOND;
    private long wall = 1_800_000_000 * SECOND;
    private long uptime = 100 * SECOND;

    private void pass(long awake, long suspended) {
        monotonic += awake;
        wall += awake + suspended;
        uptime += awake + suspended;
    }

    @Test
    void itCountsASuspendButNoStepOfTheWallClock() {
        var clock = new Clock(() -> monotonic, () -> wall / MILLI, () -> uptime);
        pass(SECOND, 60 * SECOND);
        assertEquals(61 * SECOND, clock.read());
        for (long step : new long[] {3600 * SECOND, -7200 * SECOND}) {
            wall += step;
            assertEquals(61 * SECOND, clock.read());
        }
        pass(SECOND, 8 * SECOND);
        assertEquals(70 * SECOND, clock.read());
    }

    @Test
    void withoutAnUptimeOnlyForwardStepsCount() {
        var clock = new Clock(() -> monotonic, () -> wall / MILLI, () -> PAST);
        wall -= 3600 * SECOND;
        assertEquals(0, clock.read());
        pass(SECOND, 60 * SECOND);
        assertEquals(61 * SECOND, clock.read());
    }

    @Test
    void shortSuspendsAllCountAndTheirRoundingDoesNotAddUp() {
        for (LongSupplier source : new LongSupplier[] {this::procUptime, () -> PAST}) {
            for (long longest : new long[] {MILLI, 15 * MILLI, 50 * MILLI, SECOND}) {
                follow(source, () -> pass(random.nextLong(SECOND), random.nextLong(longest)));
            }
        }
    }

    @Test
    void withAnUptimeStepsNeitherAddTimeNorHideASuspend() {
        for (long longest : new long[] {1, 15 * MILLI, SECOND}) {
            follow(this::procUptime, () -> {
                pass(random.nextLong(SECOND), random.nextLong(longest));
                wall += random.nextLong(2 * SECOND, 3600 * SECOND) * (random.nextBoolean() ? 1 : -1);
            });
        }
    }

    @Test
    void withoutAnUptimeStepsBackAddNoTime() {
        follow(() -> PAST, () -> {
            pass(random.nextLong(SECOND), 0);
            wall -= random.nextLong(SECOND);
        });
    }

    @Test
    void aStepThatPassedForASuspendHidesNoLaterOne() {
        boolean[] readable = {true};
        var clock = new Clock(() -> monotonic, () -> wall / MILLI, () -> readable[0] ? uptime : PAST);
        readable[0] = false; // as when the process has no file descriptor left
        wall += 3600 * SECOND;
        long before = clock.read();

        readable[0] = true;
        for (int suspends = 1; suspends <= 3; suspends++) {
            pass(0, 60 * SECOND);
            assertEquals(before + suspends * 60 * SECOND, clock.read());
        }
    }

    @Test
    void aRestoreOnAHostWithLessUptimeHidesNoSuspend() {
        for (long fall : new long[] {21 * MILLI, SECOND, 90 * SECOND}) {
            for (long wallJump : new long[] {30 * SECOND, 0, -30 * SECOND}) {
                var clock = new Clock(() -> monotonic, () -> wall / MILLI, () -> uptime);
                uptime -= fall;
                wall += wallJump;
                long restored = clock.read();
                assertEquals(Math.max(wallJump, 0), restored);

                for (long step : new long[] {-3600 * SECOND, 7200 * SECOND}) {
                    wall += step;
                    assertEquals(restored, clock.read());
                }
                pass(SECOND, 60 * SECOND);
                assertEquals(restored + 61 * SECOND, clock.read());
            }
        }
    }

    @Test
    void aRestoreOnAHostWithMoreUptimeCountsAsASuspend() {
        var clock = new Clock(() -> monotonic, () -> wall / MILLI, () -> uptime);
        uptime += 900 * SECOND;
        wall += 30 * SECOND;
        assertEquals(900 * SECOND, clock.read());
        pass(0, 60 * SECOND);
        assertEquals(960 * SECOND, clock.read());
    }

    @Test
    void aFallWithinTheToleranceIsNoRestore() {
        var clock = new Clock(() -> monotonic, () -> wall / MILLI, () -> uptime);
        for (long rounding : new long[] {-20 * MILLI, 20 * MILLI}) {
            uptime += rounding;
            wall += 3600 * SECOND;
            assertEquals(0, clock.read());
        }
    }

    private long procUptime() {
        return uptime / (10 * MILLI) * (10 * MILLI);
    }

    /** Checks after each of many events that a new clock is close to the true time, and has not gone back. */
    private void follow(LongSupplier uptimeSource, Runnable event) {
        var clock = new Clock(() -> monotonic, () -> wall / MILLI, uptimeSource);
        long start = uptime;
        long previous = 0;
        for (int i = 0; i < 20_000; i++) {
            event.run();
            long now = clock.read();
            long error = now - (uptime - start);
            assertTrue(Math.abs(error) <= MAX_ERROR, "off by " + error / MILLI + " ms after " + i + " events");
            assertTrue(now >= previous);
            previous = now;
        }
    }
}
