package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;
import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;

/** A JVM under a CPU limit takes many seconds for its first TLS connection, although the node answers at once. */
class SlowStartTest extends NodeTestBase {
    @Test
    void connectOutlastsAFirstAttemptThatIsSlowInThisJvm() {
        long delay = Engine.TRANSPORT_TIMEOUT + SECOND;
        Supplier<Config.Tls> slowTls =
                () -> new CompletableFuture<Config.Tls>().completeOnTimeout(Config.Tls.NONE, delay, NANOSECONDS).join();
        var config = new Config(List.of(Endpoint.parse(node.endpoint)), HostLookup::shared, slowTls, () -> null,
                new byte[0], "", SECOND, false, new Hooks() { });

        long start = Clock.now();
        try (var slow = new HoldfastClient(config)) {
            slow.awaitLeader();
        }
        assertTrue(Clock.now() - start > Engine.TRANSPORT_TIMEOUT, "the attempt was not slow");
    }
}
