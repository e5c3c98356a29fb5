package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Test;

/** Closing a client under running work, in the forms that the conformance suite lacks (renew-after-close). */
class CloseTest extends NodeTestBase {
    private static final LockOptions SHORT = LockOptions.defaults().withLease(Duration.ofSeconds(4));
    private static final LockOptions UNTIL_RELEASE = SHORT.withRenewalUntilRelease();
    private static final LockOptions LONG = LockOptions.defaults().withLease(Duration.ofHours(1));

    @Test
    void runningWorkKeepsItsKeyUntilItEnds() throws Exception {
        HoldfastClient closed = node.client();
        HeldLock plain = closed.lock("plain", SHORT);
        HeldLock optedIn = closed.lock("opted in", UNTIL_RELEASE);
        Lock view = closed.asLock("view", UNTIL_RELEASE);
        view.lock();
        closed.asLock("plain view", SHORT).lock(); // never unlocked, by a thread that lives on
        start(closed.asLock("ended thread", UNTIL_RELEASE)::lock).join();
        var started = new CountDownLatch(3);
        var work = new CompletableFuture<Void>();
        var blocking = new FutureTask<>(() -> closed.withLock("blocking", SHORT, _ -> begin(started, work).join()));
        start(blocking);
        List<Future<Void>> scopes = List.of(blocking,
                closed.withLockAsync("async", SHORT, _ -> begin(started, work)),
                closed.withLockAsync("manual", LONG.withoutRenewal(), _ -> begin(started, work)));
        started.await();

        List<String> guarded = List.of("opted in", "view", "blocking", "async", "manual");
        try (var warnings = new Warnings()) {
            client.renew("plain", plain.token(), Duration.ofSeconds(5)); // so that it is the last to expire
            closed.close();
            client.lockAll(List.of("plain", "plain view", "ended thread"), LONG).close();
            for (String key : guarded) {
                assertFalse(client.holders(key).list().isEmpty(), key);
            }
            Node.eventually(() -> warnings.count("still renewed") >= 4);
            assertEquals(0, warnings.count("\"plain\" is still") + warnings.count("\"ended thread\" is still"));
        }

        work.complete(null);
        for (Future<Void> scope : scopes) {
            assertInstanceOf(LockLostException.class, assertThrows(ExecutionException.class, scope::get).getCause());
        }
        assertThrows(LockLostException.class, view::unlock);
        assertThrows(LockLostException.class, optedIn::close);
        client.lockAll(guarded, LockOptions.noWait()).close();
        assertTrue(plain.hold.engine.loop.join(Clock.now() + 60 * Clock.SECOND), "the client's thread has not ended");
    }

    @Test
    void releaseOnCloseFreesEveryLockThatTheCallerManages() throws Exception {
        try (var closed = HoldfastClient.builder().endpoints(node.endpoint).releaseOnClose().build()) {
            closed.lock("freed handle", LONG.withRenewalUntilRelease());
            closed.asLock("freed view", LONG).lock();
        }
        client.lockAll(List.of("freed handle", "freed view"), LONG).close();
    }

    private static CompletableFuture<Void> begin(CountDownLatch started, CompletableFuture<Void> work) {
        started.countDown();
        return work;
    }
}
