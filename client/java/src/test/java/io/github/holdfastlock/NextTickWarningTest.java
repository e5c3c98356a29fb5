package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.stream.LongStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** The rule once-next-tick. All times are milliseconds. */
class NextTickWarningTest {
    private static final long MINUTE = 60_000;
    private static final long PERIOD = 10 * MINUTE;
    private static final String SHORTEN = " earlier, so if this is the next scheduled run, lower the period";

    private final Warnings warnings = new Warnings();

    @AfterEach
    void close() {
        warnings.close();
    }

    @Test
    void aCallAboutAPeriodAfterTheCompletedOneWarns() {
        skip(PERIOD, 0, completed(PERIOD, PERIOD - 5000));
        assertEquals(1, warnings.count("was due 600 s" + SHORTEN));
        assertEquals(1, warnings.count("\"tick\""));

        skip(PERIOD, 50, completed(540_050, 50));
        assertEquals(1, warnings.count("was due 540 s" + SHORTEN));
    }

    @Test
    void aShorterPeriodIsNotAdvisedAfterASuccessDuringTheWait() {
        skip(PERIOD, MINUTE, completed(PERIOD + MINUTE, 0));
        assertEquals(1, warnings.count("was due 600 s earlier, and succeeded only while this one waited"));
        assertEquals(0, warnings.count("next scheduled run"));
    }

    @Test
    void aSecondMachineOfTheSameTickIsSilentHoweverLongItHasWaited() {
        skip(PERIOD, 0, completed(2000, 1000));
        skip(PERIOD, 3 * PERIOD, completed(3 * PERIOD + 2000, 0));
        skip(PERIOD, PERIOD, completed(1000, 0));
        assertEquals(0, warnings.count("was due"));
    }

    @Test
    void aCompletedCallWhoseStartIsUnknownIsSilent() {
        skip(PERIOD, 0, completed(0, PERIOD - 1));
        skip(PERIOD, PERIOD, completed(0, 0));
        assertEquals(0, warnings.count("was due"));
    }

    @Test
    void theGapIsTruncatedToSeconds() {
        skip(PERIOD, 0, completed(539_999, 0));
        skip(1000, 0, completed(999, 0));
        assertEquals(0, warnings.count("was due"));

        skip(1000, 0, completed(1999, 0));
        assertEquals(1, warnings.count("was due 1 s earlier"));
    }

    @Test
    void itWarnsOnceAMinuteForAllKeysAndASilentSkipDoesNotStartThatMinute() {
        var rule = new NextTickWarning();
        rule.warnIfDue(Key.of("silent"), PERIOD, 0, new Skip(completed(0, 0), 0));

        List<Long> counts = LongStream.of(1, 2, MINUTE, MINUTE + 1, 2 * MINUTE).mapToObj(at -> {
            rule.warnIfDue(Key.of("k" + at), PERIOD, at * MILLI, new Skip(completed(PERIOD, 0), at * MILLI));
            return warnings.count("\"k" + at + "\"");
        }).toList();
        assertEquals(List.of(1L, 0L, 0L, 1L, 0L), counts);
    }

    /** Skips the first call of a client. */
    private static void skip(long period, long waited, Reply.Completed reply) {
        new NextTickWarning().warnIfDue(Key.of("tick"), period, 0, new Skip(reply, waited * MILLI));
    }

    private static Reply.Completed completed(long callMillis, long ageMillis) {
        return new Reply.Completed(Wire.COMPLETED, 1, callMillis, ageMillis);
    }
}
