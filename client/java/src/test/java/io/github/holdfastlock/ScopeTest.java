package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;
import org.junit.jupiter.api.Test;

/** What releases a lock, and what is logged if nothing can. */
class ScopeTest extends NodeTestBase {
    private boolean free(String key) throws InterruptedException {
        return client.holders(key).list().isEmpty();
    }

    @Test
    void withLockReleasesHoweverTheWorkEnds() throws Exception {
        assertEquals(false, client.withLock("with", _ -> free("with")));
        assertThrows(StackOverflowError.class, () -> client.withLock("with", _ -> {
            throw new StackOverflowError();
        }));
        assertThrows(IllegalArgumentException.class, () -> client.withLock("with", _ -> new CompletableFuture<>()));
        assertTrue(free("with"));
        var failure = assertThrows(IOException.class, () -> client.withLock("with", _ -> {
            breakLock("with");
            throw new IOException();
        }));
        assertInstanceOf(LockLostException.class, failure.getSuppressed()[0]);
    }

    @Test
    void withLockAsyncReleasesBeforeItCompletes() throws Exception {
        assertEquals(7, client.withLockAsync("async", _ -> CompletableFuture.completedStage(7)).get());
        Map<Class<?>, Function<HeldLock, CompletionStage<Void>>> failures = Map.of(
                NullPointerException.class, _ -> null,
                IOException.class, _ -> CompletableFuture.failedStage(new IOException()),
                LockLostException.class, lock -> client.releaseAsync("async", lock.token(), Duration.ZERO),
                RejectedExecutionException.class, lock -> CompletableFuture.runAsync(lock::check, _ -> {
                    throw new RejectedExecutionException();
                }));
        for (var failure : failures.entrySet()) {
            var future = client.withLockAsync("async", LockOptions.noWait(), failure.getValue());
            assertInstanceOf(failure.getKey(), assertThrows(ExecutionException.class, future::get).getCause());
            assertTrue(free("async"));
        }
    }

    @Test
    void aCancellationEndsTheWaitButNotTheWork() throws Exception {
        var started = new CompletableFuture<HeldLock>();
        var work = new CompletableFuture<Void>();
        var running = client.withLockAsync("cancel", lock -> {
            started.complete(lock);
            return work;
        });
        started.get();
        var waiting = client.withLockAsync("cancel", _ -> work);
        awaitWaiters("cancel", 1);
        running.cancel(true);
        waiting.cancel(true);
        awaitWaiters("cancel", 0);
        started.get().renew();
        work.complete(null);
        Node.eventually(() -> free("cancel"));
    }

    @Test
    void theShortestWaitGetsAFreeKey() throws Exception {
        Lock view = client.asLock("short");
        assertTrue(view.tryLock(1, TimeUnit.NANOSECONDS)); // before the client has connected
        assertEquals(Optional.empty(), client.tryLock("short"));
        view.unlock();
        client.tryLock("short", LockOptions.waiting(Duration.ofNanos(1))).orElseThrow().close();
    }

    @Test
    void aLockThatNoCodeCanReleaseIsReportedAndKept() throws Exception {
        try (var warnings = new Warnings(); var kept = client.lock("kept")) {
            client.lock("by token", LockOptions.defaults().withoutRenewal());
            HeldLock gate = client.lockAll(List.of("get", "stage"), LockOptions.defaults());
            assertThrows(TimeoutException.class, () -> client.lockAsync("get").get(1, TimeUnit.MILLISECONDS));
            CompletableFuture.completedFuture("stage").thenCompose(client::lockAsync).thenAccept(HeldLock::close)
                    .orTimeout(1, TimeUnit.MILLISECONDS).exceptionally(_ -> null).join();
            gate.close();
            client.lockAsync("rejected").thenAcceptAsync(HeldLock::close, _ -> {
                throw new RejectedExecutionException();
            });
            start(client.asLock("thread")::lock);
            for (String key : List.of("get", "stage", "rejected", "thread")) {
                while (warnings.count(key + "\" was never released") == 0) {
                    System.gc();
                    Thread.sleep(300);
                }
                assertFalse(free(key));
            }
            assertEquals(4, warnings.count("never released"));
            kept.check();
        }
    }

    @Test
    void aCampaignLogsAnOutage() throws Exception {
        try (var warnings = new Warnings(); var silent = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
                var alone = HoldfastClient.builder().endpoints("127.0.0.1:" + silent.getLocalPort()).build()) {
            var campaign = new FutureTask<>(() -> alone.campaign("down", LockOptions.defaults(), HeldLock::token));
            start(campaign);
            Node.eventually(() -> warnings.count("still waiting for \"down\": no leader reachable") > 0);
            assertFalse(campaign.isDone());
        }
    }
}
