package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The bounds of background-release. The engine's loop never starts: the tests run the steps and end the calls. */
@Timeout(120)
class ReleasesTest {
    private static final int MAX_UNANSWERED = 65_536;
    private static final int MAX_IN_FLIGHT = 256;

    private final Engine engine = new Engine(new Config(List.of(), HostLookup::shared, () -> Config.Tls.NONE,
            () -> null, new byte[0], "", Clock.SECOND, false, new Hooks() { }));

    @AfterEach
    void stop() throws IOException {
        engine.shutDown();
        engine.workers.shutDown();
        engine.loop.selector.close();
    }

    @Test
    void aFullBacklogDropsReleasesUntilItHasRoom() throws Exception {
        try (var warnings = new Warnings()) {
            failReleases("kept", MAX_UNANSWERED);
            failReleases("dropped", 1);
            assertEquals(MAX_UNANSWERED, answerAll());
            Node.eventually(() -> warnings.count("the lock on \"dropped\" ends with its lease") == 1);
        }
        failReleases("later", 1);
        assertEquals(1, answerAll());
    }

    @Test
    void aBacklogIsRetriedInBatches() {
        failReleases("key", MAX_IN_FLIGHT + 1);
        engine.releases.step(); // a further step must not start a further batch
        assertEquals(MAX_IN_FLIGHT, answerBatch());
        assertEquals(1, answerBatch());
        assertEquals(0, answerBatch());
    }

    /** Starts releases whose first attempts reach no leader. */
    private void failReleases(String name, int count) {
        Key key = Key.of(name);
        var outage = new UnavailableException("no leader");
        for (int token = 1; token <= count; token++) {
            engine.releases.start(new Grant(key, token, 0, engine.generation), Clock.PAST, () -> { }).fail(outage);
        }
    }

    /** Answers the retries that are in flight after one step, and returns their number. */
    private int answerBatch() {
        engine.releases.step();
        List<Job<?>> retries = List.copyOf(engine.jobs);
        var answer = new NotHeldException("expired");
        retries.forEach(retry -> retry.fail(answer));
        return retries.size();
    }

    private int answerAll() {
        int total = 0;
        for (int batch = answerBatch(); batch > 0; batch = answerBatch()) {
            total += batch;
        }
        return total;
    }
}
