package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class WatchTest extends NodeTestBase {
    private static List<Long> tokens(Holders holders) {
        return holders.list().stream().map(Holder::token).toList();
    }

    @Test
    void eachChangeIsReportedOnceByEitherCall() throws Exception {
        Watch watch = client.watch("once");
        assertEquals(List.of(), tokens(watch.nextAsync().get()));
        var granted = watch.nextAsync();
        try (var lock = client.lock("once")) {
            assertEquals(List.of(lock.token()), tokens(granted.get()));
        }
        assertEquals(List.of(), tokens(watch.next()));
        var again = watch.nextAsync();
        try (var lock = client.lock("once")) {
            assertEquals(List.of(lock.token()), tokens(again.get()));
        }
    }

    @Test
    void aCancellationLosesNoChange() throws Exception {
        Watch watch = client.watch("cancelled");
        watch.next();
        assertTrue(watch.nextAsync().cancel(false));
        try (var lock = client.lock("cancelled")) {
            // The state in which a cancellation leaves the future if it wins against a delivery in progress.
            CompletableFuture<Holders> overtaken = watch.nextAsync();
            overtaken.get();
            overtaken.obtrudeException(new CancellationException());
            assertEquals(List.of(lock.token()), tokens(watch.nextAsync().get(20, TimeUnit.SECONDS)));
        }
    }
}
