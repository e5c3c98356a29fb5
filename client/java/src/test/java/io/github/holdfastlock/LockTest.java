package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.SubmissionPublisher;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class LockTest extends NodeTestBase {
    /** An orphan with this lease would outlast the test. */
    private static final LockOptions LONG = LockOptions.defaults().withLease(Duration.ofHours(1));
    private static final LockOptions SHORT = LockOptions.defaults().withLease(Duration.ofSeconds(3));

    @Test
    void aTimeoutNamesTheKeyAndShowsTheCaller() throws Exception {
        try (var lock = client.lock("taken\r")) {
            var error = Node.fails(LockTimeoutException.class, "acquire \"taken\\u000d\": not granted within 0.2 s",
                    () -> client.lock("taken\r", LockOptions.waiting(Duration.ofMillis(200))));
            assertTrue(Arrays.toString(error.getStackTrace()).contains("LockTest"));
            lock.check();
        }
    }

    @Test
    void closingALostLockThrowsOnce() throws Exception {
        HeldLock unnoticed = client.lock("unnoticed", LONG);
        breakLock("unnoticed");
        assertThrows(LockLostException.class, unnoticed::close);
        unnoticed.close();

        HeldLock noticed = client.lock("noticed", SHORT);
        var loss = new CompletableFuture<LockLostException>();
        breakLock("noticed");
        noticed.onLost(loss::complete);
        assertTrue(loss.get().getMessage().contains("\"noticed\""));
        assertTrue(noticed.isExpiring());
        assertThrows(LockLostException.class, noticed::check);
        assertThrows(LockLostException.class, noticed::close);
    }

    @Test
    void withoutRenewalALockWarnsAndEnds() throws Exception {
        HeldLock lock = client.lock("manual", SHORT.withoutRenewal());
        var warned = new CountDownLatch(1);
        lock.onExpiring(warned::countDown).renew();
        assertTrue(lock.awaitExpiring(Duration.ofMinutes(1)));
        warned.await();
        Node.eventually(() -> !lock.isHeld());
        assertThrows(LockLostException.class, lock::renew);
    }

    @Test
    void blockedCallbacksDelayNoRenewal() throws Exception {
        var unblock = new CompletableFuture<Void>();
        var blocked = new CountDownLatch(9);
        Runnable block = () -> {
            blocked.countDown();
            unblock.join();
        };
        try (var kept = client.lock("kept", SHORT)) {
            HeldLock gate = client.lock("gate").onLost(_ -> block.run());
            for (int i = 0; i < 8; i++) {
                client.lockAsync("gate", LockOptions.defaults().shared()).thenRun(block);
            }
            client.release("gate", gate.token(), Duration.ZERO);
            blocked.await();
            assertFalse(kept.awaitExpiring(Duration.ofSeconds(3)));
        } finally {
            unblock.complete(null);
        }
    }

    @Test
    void anInterruptThatRacesTheGrantLeavesNoOrphan() throws Exception {
        for (int i = 0; i < 30; i++) {
            HeldLock holder = client.lock("interrupt", LONG);
            var waiter = new FutureTask<>(() -> client.lock("interrupt", LONG).releaseAsync());
            Thread thread = start(waiter);
            awaitWaiters("interrupt", 1);
            holder.releaseAsync();
            LockSupport.parkNanos(i * 50_000L);
            thread.interrupt();
            try {
                waiter.get();
            } catch (ExecutionException e) {
                assertInstanceOf(InterruptedException.class, e.getCause());
            }
        }
        client.lock("interrupt").close();
    }

    @Test
    void aCancellationThatRacesTheGrantLeavesNoOrphan() throws Exception {
        for (int i = 0; i < 100; i++) {
            var future = client.lockAllAsync(List.of("race/a", "race/b"), LONG);
            LockSupport.parkNanos(i * 50_000L);
            if (!future.cancel(false)) {
                future.get().close();
            }
        }
        client.lockAll(List.of("race/a", "race/b"), LONG).close();
    }

    @Test
    void everyWayToAbandonAFutureLeavesTheQueue() throws Exception {
        List<Consumer<CompletableFuture<HeldLock>>> ways = List.of(
                future -> future.cancel(false),
                future -> future.orTimeout(1, TimeUnit.MILLISECONDS),
                future -> future.completeOnTimeout(null, 1, TimeUnit.MILLISECONDS),
                future -> future.thenApply(HeldLock::token).thenApply(String::valueOf).cancel(false),
                future -> future.thenAccept(HeldLock::close).orTimeout(1, TimeUnit.MILLISECONDS));
        try (var holder = client.lock("abandon")) {
            for (var abandon : ways) {
                var future = client.lockAsync("abandon", LockOptions.waiting(Duration.ofHours(1)));
                awaitWaiters("abandon", 1);
                abandon.accept(future);
                awaitWaiters("abandon", 0);
            }
            holder.check();
        }
    }

    @Test
    void aBlockedHandlerDoesNotDelayTheCancellation() throws Exception {
        List<Consumer<CompletableFuture<?>>> ways = List.of(
                future -> future.cancel(false),
                future -> future.complete(null),
                future -> future.completeExceptionally(new IOException()));
        for (var abandon : ways) {
            for (boolean dependent : List.of(true, false)) {
                HeldLock holder = client.lock("handler");
                var root = client.lockAsync("handler", LONG);
                CompletableFuture<?> stage = dependent ? root.thenAccept(HeldLock::close) : root;
                var successor = stage.handle((_, _) -> {
                    holder.close();
                    return client.lockAsync("handler").join();
                });
                awaitWaiters("handler", 1);
                abandon.accept(stage);
                successor.get().close();
                assertTrue(root.isDone());
            }
        }
    }

    @Test
    void anInterruptedThreadStillReleases() throws Exception {
        HeldLock lock = client.lock("flag", LONG);
        Thread.currentThread().interrupt();
        lock.release();
        assertThrows(InterruptedException.class, () -> client.lock("flag"));
        assertEquals(List.of(), client.holders("flag").list());
    }

    @Test
    void closeEndsCallsLocksAndThreads() throws Exception {
        HeldLock lock = client.lock("closing");
        var lost = new CompletableFuture<LockLostException>();
        lock.onLost(lost::complete);
        var waiter = client.lockAsync("closing");
        Watch watch = client.watch("closing");
        watch.next();
        var change = watch.nextAsync();
        awaitWaiters("closing", 1);
        assertTrue(clientThreads().stream().allMatch(Thread::isDaemon));
        assertFalse(clientThreads().isEmpty());
        client.close();
        assertEquals(List.of(), clientThreads());
        assertTrue(lost.isDone());
        for (var future : List.of(waiter, change, client.lockAsync("later"))) {
            assertInstanceOf(ClientClosedException.class, assertThrows(CompletionException.class, future::join)
                    .getCause());
        }
        assertThrows(ClientClosedException.class, () -> client.lock("later"));
        assertThrows(LockLostException.class, lock::close);
    }

    @Test
    void aCallbackMayCloseTheClient() throws Exception {
        HeldLock gate = client.lock("self");
        var closed = client.lockAsync("self").thenAccept(HeldLock::close).thenRun(client::close);
        gate.releaseAsync();
        closed.get();
        Node.eventually(() -> clientThreads().isEmpty());
    }

    private static List<Thread> clientThreads() {
        return Thread.getAllStackTraces().keySet().stream().filter(t -> t.getName().startsWith("holdfast")).toList();
    }

    @Test
    void moreCallsThanOneSessionTakesArePipelined() throws Exception {
        var locks = IntStream.range(0, 9000).mapToObj(i -> client.lockAsync("many/" + i, LONG)).toList();
        assertEquals(locks.size(), locks.stream().map(lock -> lock.join().token()).distinct().count());
        locks.forEach(lock -> lock.join().releaseAsync());
        Node.eventually(() -> client.holders("many/8999").list().isEmpty());
    }

    @Test
    void manyKeysAreOneLock() throws Exception {
        // String.compareTo orders the first two the other way round.
        var keys = new ArrayList<>(List.of("set/\uff5e", "set/\ud83d\ude00", "set/?"));
        IntStream.range(0, 300).forEach(i -> keys.add("set/" + i));
        HeldLock lock = client.lockAll(keys, LONG);

        lock.renew(Duration.ofHours(3));
        for (String key : keys) {
            Holder holder = client.holders(key).list().getFirst();
            assertEquals(holder.token(), lock.token(key));
            assertTrue(holder.remaining().toHours() >= 2);
        }
        for (String other : List.of("set/", "set/300", "zz", "set/\ud83d")) {
            assertThrows(IllegalArgumentException.class, () -> lock.token(other));
        }

        breakLock("set/150");
        assertThrows(LockLostException.class, lock::close);
        client.lockAll(keys, LONG).close();
    }

    @Test
    void holdersAreListedAcrossPages() throws Exception {
        String value = "\"\\<\u00e9\t" + "v".repeat(1000);
        var tokens = new ArrayList<Long>();
        for (int i = 0; i < 40; i++) {
            tokens.add(client.lock("pages", LONG.shared().withValue(value)).token());
        }
        List<Holder> holders = client.holdersAsync("pages").get().list();
        assertEquals(tokens, holders.stream().map(Holder::token).toList());
        assertEquals(value, holders.get(39).value());
        assertEquals(Integer.MAX_VALUE, holders.get(39).limit());
        assertTrue(holders.getFirst().label().endsWith("/" + ProcessHandle.current().pid()));
    }

    @Test
    void aTokenWorksInAnotherClient() throws Exception {
        long token = client.lock("handed", LockOptions.defaults().withoutRenewal()).token();
        try (var other = node.client()) {
            other.renew("handed", token, Duration.ofHours(1));
            assertTrue(other.holders("handed").list().getFirst().remaining().toMinutes() > 50);
            other.release("handed", token, Duration.ofHours(1));
            assertTrue(other.holders("handed").list().getFirst().released());
            assertThrows(NotHeldException.class, () -> other.renew("handed", token, Duration.ofHours(1)));
        }
    }

    @Test
    void aLeaderCannotReturnUnfinishedWork() throws Exception {
        var pending = new CompletableFuture<Void>();
        for (Object lazy : List.of(List.of(1).stream(), IntStream.of(1), List.of(1).iterator(),
                List.of(1).spliterator(), pending, pending.minimalCompletionStage(), new FutureTask<>(() -> 1),
                new SubmissionPublisher<>())) {
            Node.fails(IllegalArgumentException.class, "without the lock",
                    () -> client.campaign("lazy", LONG, _ -> lazy));
            assertEquals(List.of(), client.holders("lazy").list());
        }
        for (Object done : Arrays.asList(null, List.of(1), CompletableFuture.completedStage(1))) {
            assertEquals(done, client.campaign("lazy", LONG, _ -> done));
        }
    }

    @Test
    void aCampaignGoesOnAfterALoss() throws Exception {
        var terms = new AtomicInteger();
        int last = client.campaign("primary", SHORT, lock -> {
            if (terms.incrementAndGet() < 3) {
                client.release("primary", lock.token(), Duration.ZERO);
            }
            if (terms.get() == 2) {
                lock.check();
            }
            return terms.get();
        });
        assertEquals(3, last);
        assertThrows(IOException.class, () -> client.campaign("primary", LONG, _ -> {
            throw new IOException();
        }));
        assertEquals(List.of(), client.holders("primary").list());
    }
}
