package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.Lock;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** An outage does no harm that outlasts it (renew-after-loss, background-release). */
@Tag("server")
@Timeout(120)
class OutageTest {
    private static final LockOptions SHORT = LockOptions.defaults().withLease(Duration.ofSeconds(4));
    private static final LockOptions LONG = LockOptions.defaults().withLease(Duration.ofHours(1));

    private DurableNode node;
    private HoldfastClient client;

    @BeforeEach
    void start(@TempDir Path dir) throws Exception {
        node = new DurableNode(dir);
        client = node.client();
    }

    @AfterEach
    void stop() {
        client.close();
        node.close();
    }

    @Test
    void aLostLockIsRenewedOnlyWhileItsWorkRuns() throws Exception {
        HeldLock plain = client.lock("plain", SHORT).onLost(_ -> { });
        HeldLock optedIn = client.lock("opted in", SHORT.withRenewalUntilRelease());
        HeldLock pair = client.lockAll(List.of("broken", "intact"), SHORT.withRenewalUntilRelease());
        try (var other = node.client()) {
            other.release("broken", pair.token("broken"), Duration.ZERO);
        }
        Lock view = client.asLock("view", SHORT);
        view.lock();
        NodeTestBase.start(client.asLock("ended thread", SHORT)::lock).join();
        var work = new CompletableFuture<Void>();
        var blocking = new FutureTask<>(() -> client.withLock("blocking", SHORT, _ -> work.join()));
        NodeTestBase.start(blocking);
        List<Future<Void>> scopes = List.of(blocking, client.withLockAsync("async", SHORT, _ -> work),
                client.withLockAsync("manual", SHORT.withoutRenewal(), _ -> work));
        Node.eventually(() -> taken("blocking") && taken("async") && taken("manual"));
        client.renew("plain", plain.token(), Duration.ofSeconds(5)); // so that it is the last to expire

        try (var warnings = new Warnings()) {
            node.kill();
            Node.eventually(() -> losses(warnings) >= 7);
            node.start();
            client.lockAll(List.of("plain", "ended thread", "manual"), LONG).close();
            assertEquals(7, losses(warnings));
        }
        List<String> guarded = List.of("opted in", "intact", "view", "blocking", "async");
        for (String key : guarded) {
            assertTrue(taken(key), key);
            // Now only a release frees it.
            client.renew(key, client.holders(key).list().getFirst().token(), Duration.ofHours(1));
        }
        assertFalse(optedIn.isHeld() || plain.isHeld());

        work.complete(null);
        for (Future<Void> scope : scopes) {
            assertInstanceOf(LockLostException.class, assertThrows(ExecutionException.class, scope::get).getCause());
        }
        assertThrows(LockLostException.class, view::unlock);
        assertThrows(LockLostException.class, optedIn::close);
        assertTrue(optedIn.hold.grants.getFirst().release.done, "the process could exit before the release");
        assertThrows(LockLostException.class, pair::close);
        client.lockAll(guarded, LONG).close();
    }

    @Test
    void aLostHandleIsRenewedUntilItsProgramIsTold() throws Exception {
        HeldLock unaware = client.lock("unaware", SHORT);
        unaware.check(); // a check that finds no loss tells nothing
        assertFalse(unaware.isExpiring());
        assertFalse(unaware.awaitExpiring(Duration.ofMillis(1)));
        client.lock("onExpiring", SHORT).onExpiring(() -> { });
        HeldLock checked = client.lock("check", SHORT);
        HeldLock polled = client.lock("isExpiring", SHORT);
        HeldLock renewed = client.lock("renew", SHORT);
        HeldLock refused = client.lock("refused", SHORT.withRenewalUntilRelease());

        try (var warnings = new Warnings()) {
            client.renew("renew", renewed.token(), Duration.ofSeconds(6)); // so that it is the last to expire
            node.kill();
            Node.eventually(() -> losses(warnings) >= 6);
            assertThrows(LockLostException.class, checked::check);
            assertTrue(polled.isExpiring());
            assertThrows(LockLostException.class, renewed::renew);
            assertThrows(IllegalArgumentException.class, () -> refused.release(Duration.ofDays(2)));

            node.start();
            client.lockAll(List.of("onExpiring", "check", "isExpiring", "renew", "refused"), LONG).close();
            assertTrue(taken("unaware"));
        }
        assertThrows(LockLostException.class, unaware::close);
    }

    @Test
    void theCallsOfAHookTellNothingButOtherThreadsAreToldMeanwhile() throws Exception {
        var hooked = new CompletableFuture<HoldfastClient>();
        var acquiredByHook = new CompletableFuture<HeldLock>();
        var observed = new CompletableFuture<HeldLock>();
        var lookedAt = new CompletableFuture<HeldLock>();
        var hookMayEnd = new CompletableFuture<Void>();
        var hooks = new Hooks() {
            @Override
            public void connected(String address) {
                if (!acquiredByHook.isDone()) {
                    var call = hooked.join().lockAsync("own", SHORT);
                    acquiredByHook.complete(call.join().onLost(_ -> { }));
                }
            }

            @Override
            public void done(String operation, String key, Duration took, Throwable error) {
                if ("release".equals(operation) && observed.isDone()) {
                    observed.join().isHeld();
                }
            }

            @Override
            public void lost(HeldLock lock, LockLostException why) {
                if (lock.keys().contains("observed")) {
                    assertTrue(!lock.isHeld() && lock.isExpiring());
                    assertThrows(LockLostException.class, lock::check);
                    assertThrows(LockLostException.class, lock::renew);
                    lookedAt.complete(lock.onLost(_ -> { }).onExpiring(() -> { }));
                    hookMayEnd.join();
                }
            }
        };

        try (var warnings = new Warnings();
                var own = HoldfastClient.builder().endpoints(node.endpoint).hooks(hooks).connect()) {
            hooked.complete(own);
            acquiredByHook.get();
            observed.complete(own.lock("observed", SHORT));
            HeldLock standby = own.lock("standby", SHORT);
            HeldLock released = own.lock("released", SHORT);
            own.renew("standby", standby.token(), Duration.ofSeconds(6)); // so that it is the last to expire

            node.kill();
            Node.eventually(() -> losses(warnings) >= 4);
            assertSame(observed.get(), lookedAt.get());
            assertFalse(standby.isHeld());
            assertThrows(LockLostException.class, released::close);
            hookMayEnd.complete(null);

            node.start();
            client.lockAll(List.of("own", "standby"), LONG).close();
            assertTrue(taken("observed"));
            assertThrows(LockLostException.class, observed.get()::close);
        }
    }

    @Test
    void callsFailVisiblyAndReleasesGoOn() throws Exception {
        List<String> keys = IntStream.range(0, 300).mapToObj(i -> "job/" + i).toList(); // more than one batch
        var locks = keys.stream().map(key -> client.lockAsync(key, LONG)).toList();
        locks.forEach(CompletableFuture::join);
        HeldLock delayed = client.lock("delayed", LONG);
        HoldfastClient leaving = node.client();
        HeldLock last = leaving.lockAll(keys.stream().map(key -> "last " + key).toList(), LONG);

        node.kill();
        var calls = new ArrayList<Future<?>>();
        calls.add(last.releaseAsync());
        locks.forEach(lock -> calls.add(lock.join().releaseAsync()));
        try (var warnings = new Warnings()) {
            var poll = new FutureTask<>(() -> client.asLock("polled").tryLock(500, TimeUnit.MILLISECONDS));
            var tick = new FutureTask<>(() -> client.tryLock("tick"));
            List.of(poll, tick).forEach(NodeTestBase::start);
            calls.addAll(List.of(poll, tick));
            delayed.releaseQuietly(Duration.ofMinutes(10));
            calls.forEach(call -> assertThrows(ExecutionException.class, call::get));
            assertEquals(1, warnings.count("release \"delayed\""));
            assertEquals(1, warnings.count("acquire \"polled\""));
        }

        node.start();
        try (leaving) {
            leaving.lock("reconnected");
        }
        client.lock(last.keys().get(keys.size() - 1));
        keys.stream().map(key -> client.lockAsync(key, LONG)).toList().forEach(CompletableFuture::join);
        Node.eventually(() -> client.holders("delayed").list().getFirst().released());
        assertTrue(client.holders("delayed").list().getFirst().remaining().toSeconds() < 596);
    }

    @Test
    void orTimeoutEndsAnAttemptSoonerAndLeavesNoKey() throws Exception {
        client.lock("connected").close();
        node.kill();
        var attempt = client.lockAsync("tick", LONG.withWait(Duration.ZERO)).orTimeout(1, TimeUnit.MILLISECONDS);
        assertInstanceOf(TimeoutException.class, assertThrows(CompletionException.class, attempt::join).getCause());

        node.start();
        client.lock("tick").close();
        assertFalse(taken("tick"));
    }

    private static long losses(Warnings warnings) {
        return warnings.count("lost the lock") - warnings.count("lost the lock on \"broken");
    }

    private boolean taken(String key) throws InterruptedException {
        return !client.holders(key).list().isEmpty();
    }
}
