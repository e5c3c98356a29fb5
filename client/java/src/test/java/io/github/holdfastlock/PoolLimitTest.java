package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinTask;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Waits for futures in a ForkJoinPool that cannot add a thread. */
class PoolLimitTest extends NodeTestBase {
    private static final LockOptions PATIENT = LockOptions.waiting(Duration.ofMinutes(2));
    private static final List<Wait> WAITS =
            List.of(CompletableFuture::join, Future::get, future -> future.get(1, TimeUnit.HOURS));

    private interface Wait {
        Object until(CompletableFuture<?> future) throws Exception;
    }

    /** Returns a pool that runs beforeRejection whenever a wait would need more than maxThreads. */
    private static ForkJoinPool limitedPool(int maxThreads, Runnable beforeRejection) {
        Predicate<ForkJoinPool> saturate = _ -> {
            beforeRejection.run();
            return false;
        };
        return new ForkJoinPool(1, ForkJoinPool.defaultForkJoinWorkerThreadFactory, null, false, 1, maxThreads, 1,
                saturate, 1, TimeUnit.MINUTES);
    }

    /** Returns what the task returns or throws in the pool, and shuts the pool down. */
    private static Object outcomeIn(ForkJoinPool pool, Callable<?> task) throws Exception {
        var outcome = new CompletableFuture<Object>();
        pool.execute(() -> {
            try {
                outcome.complete(task.call());
            } catch (Exception | Error e) {
                outcome.complete(e);
            }
        });
        try {
            return outcome.get();
        } finally {
            pool.shutdown();
        }
    }

    private static void assertRejected(Wait wait, CompletableFuture<?> future) throws Exception {
        Object outcome = outcomeIn(limitedPool(1, () -> { }), () -> wait.until(future));
        assertInstanceOf(RejectedExecutionException.class, outcome);
    }

    private void awaitFree(String key) throws Exception {
        Node.eventually(() -> client.holders(key).list().isEmpty());
    }

    @Test
    void aRejectedWaitForALockLeavesTheQueue() throws Exception {
        HeldLock rival = client.lock("b");
        for (Wait wait : WAITS) {
            var futures = List.of(client.lockAsync("b", PATIENT), client.lockAllAsync(List.of("a", "b"), PATIENT));
            awaitWaiters("b", 2);
            for (var future : futures) {
                assertRejected(wait, future);
                assertTrue(future.isCompletedExceptionally());
            }
            awaitWaiters("b", 0);
            awaitFree("a");
        }
        rival.close();
        awaitFree("b");
    }

    @Test
    void aThreadThatCannotStartEndsTheCallToo() throws Exception {
        client.lock("threads");
        var future = client.lockAsync("threads", PATIENT);
        awaitWaiters("threads", 1);
        var pool = new ForkJoinPool(1, owner -> {
            if (ForkJoinTask.inForkJoinPool()) {
                throw new OutOfMemoryError("unable to create native thread");
            }
            return ForkJoinPool.defaultForkJoinWorkerThreadFactory.newThread(owner);
        }, null, false);

        assertInstanceOf(OutOfMemoryError.class, outcomeIn(pool, future::join));
        assertTrue(future.isCompletedExceptionally());
        awaitWaiters("threads", 0);
    }

    @Test
    void aGrantThatPrecedesTheRejectionIsReturned() throws Exception {
        for (Wait wait : WAITS) {
            HeldLock rival = client.lock("won");
            var future = client.lockAsync("won", PATIENT);
            var granted = new CountDownLatch(1);
            future.thenRun(granted::countDown);
            ForkJoinPool pool = limitedPool(1, () -> {
                rival.close();
                Calls.uninterruptibly(granted);
            });

            Object outcome = outcomeIn(pool, () -> wait.until(future));
            try (HeldLock lock = future.get()) {
                assertSame(lock, outcome);
                lock.renew();
            }
        }
    }

    @Test
    void aDependentStageStillReleasesItsLock() throws Exception {
        for (Wait wait : WAITS) {
            var work = new CompletableFuture<Void>();
            var acquired = client.lockAsync("stage", PATIENT);
            var released = acquired.thenAcceptBoth(work, (lock, _) -> lock.close());
            acquired.get();

            assertRejected(wait, released);
            work.complete(null);
            released.get();
            assertEquals(List.of(), client.holders("stage").list());
        }
    }

    @Test
    void otherCallsGoOn() throws Exception {
        HeldLock rival = client.lock("other");
        Watch watch = client.watch("other");
        watch.next();
        List<CompletableFuture<?>> futures = List.of(
                watch.nextAsync(),
                client.lockAsync("other", PATIENT).thenAccept(HeldLock::close),
                client.withLockAsync("other", PATIENT, _ -> CompletableFuture.completedFuture("done")));
        for (var future : futures) {
            for (Wait wait : WAITS) {
                assertRejected(wait, future);
                assertFalse(future.isDone());
            }
        }

        rival.close();
        for (var future : futures) {
            future.get();
        }
        awaitFree("other");
    }

    @Test
    void moreTasksThanThreadsLeaveNoKeyHeld() throws Exception {
        List<String> keys = IntStream.range(0, 400).mapToObj(i -> "crowd/" + i).toList();
        var rivals = new ArrayList<HeldLock>();
        for (String key : keys) {
            rivals.add(client.lock(key));
        }

        var rejections = new AtomicInteger();
        var finished = new CountDownLatch(keys.size());
        ForkJoinPool pool = limitedPool(20, rejections::incrementAndGet);
        for (String key : keys) {
            CompletableFuture.runAsync(() -> client.lockAsync(key, PATIENT).join().close(), pool)
                    .whenComplete((_, _) -> finished.countDown());
        }

        // The remaining rejections race with the grants.
        Node.eventually(() -> rejections.get() > 0);
        rivals.forEach(HeldLock::close);
        finished.await();
        pool.shutdown();
        for (String key : keys) {
            awaitFree(key);
        }
    }
}
