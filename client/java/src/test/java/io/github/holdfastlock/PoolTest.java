package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Blocking calls in the common ForkJoinPool, whose threads run queued tasks while they wait for a future. */
class PoolTest extends NodeTestBase {
    private static final ThreadLocal<Boolean> IN_TASK = ThreadLocal.withInitial(() -> false);

    private interface Wait {
        void until(CompletableFuture<?> future) throws Exception;
    }

    private static void fanOut(int count, Callable<?> task) throws Exception {
        assertTrue(ForkJoinPool.getCommonPoolParallelism() > 1, "run with -XX:ActiveProcessorCount=4");
        Runnable alone = () -> {
            assertFalse(IN_TASK.get(), "a task runs inside the blocking call of another");
            IN_TASK.set(true);
            try {
                task.call();
            } catch (Exception e) {
                throw new CompletionException(e);
            } finally {
                IN_TASK.remove();
            }
        };
        CompletableFuture.completedFuture(count).thenComposeAsync(n -> CompletableFuture.allOf(Stream.generate(
                () -> CompletableFuture.runAsync(alone)).limit(n).toArray(CompletableFuture<?>[]::new))).get();
    }

    @Test
    void tasksExcludeEachOther() throws Exception {
        Lock outer = client.asLock("outer");
        Lock inner = client.asLock("inner");
        int[] counter = {0};
        fanOut(400, () -> {
            outer.lock();
            try {
                int before = counter[0];
                inner.lockInterruptibly();
                inner.unlock();
                counter[0] = before + 1;
                return null;
            } finally {
                outer.unlock();
            }
        });
        assertEquals(400, counter[0]);
        assertEquals(List.of(), client.holders("outer").list());
    }

    @Test
    void noWaitRunsAnotherTask() throws Exception {
        fanOut(20, () -> {
            try (var own = HoldfastClient.connect(node.endpoint); var lock = own.lockAsync("waits").join()) {
                lock.awaitExpiring(Duration.ofMillis(2));
                lock.renew();
                assertFalse(own.asLock("waits").tryLock());
                own.release("token", own.lock("token", LockOptions.noWait()).token(), Duration.ZERO);
                return own.holdersAsync("waits").thenApply(Holders::list).get();
            }
        });
    }

    @Test
    void everyWaitForAFutureKeepsTheLockExclusive() throws Exception {
        List<Wait> waits = List.of(CompletableFuture::join, Future::get, future -> future.get(1, TimeUnit.HOURS));
        Lock view = client.asLock("counter");
        for (Wait wait : waits) {
            int[] counter = {0};
            fanOut(20, () -> {
                view.lock();
                try {
                    int before = counter[0];
                    wait.until(client.holdersAsync("counter"));
                    counter[0] = before + 1;
                    return null;
                } finally {
                    view.unlock();
                }
            });
            assertEquals(20, counter[0]);
        }
    }

    @Test
    void thePoolAddsAThreadForAnAsyncStage() throws Exception {
        HeldLock rival = client.lock("async");
        int tasks = 2 * ForkJoinPool.getCommonPoolParallelism();
        var waiting = Stream.generate(() -> CompletableFuture.runAsync(
                () -> client.lockAsync("async").thenAcceptAsync(HeldLock::close).join())).limit(tasks).toList();
        awaitWaiters("async", tasks);
        rival.close();
        for (Future<Void> task : waiting) {
            task.get();
        }
    }

    @Test
    void aWaitThatEndsEarlyLeavesNothingBehind() throws Exception {
        HeldLock rival = client.lock("polled");
        CompletableFuture<HeldLock> future = client.lockAsync("polled");
        fanOut(1, () -> {
            for (int i = 0; i < 100; i++) {
                assertThrows(TimeoutException.class, () -> future.get(1, TimeUnit.MICROSECONDS));
                assertThrows(TimeoutException.class, () -> future.get(Long.MIN_VALUE, TimeUnit.DAYS));
                Thread.currentThread().interrupt();
                assertThrows(InterruptedException.class, future::get);
            }
            assertEquals(0, future.getNumberOfDependents());

            rival.close();
            future.get(Long.MAX_VALUE, TimeUnit.DAYS).close(); // the call is still in the queue
            return null;
        });
    }

    @Test
    void joinStaysParkedInAPoolThatIsShutDown() throws Exception {
        HeldLock rival = client.lock("stopped");
        CompletableFuture<HeldLock> future = client.lockAsync("stopped");
        var pool = new ForkJoinPool(1);
        var worker = new CompletableFuture<Thread>();
        var interrupted = new CompletableFuture<Boolean>();
        pool.execute(() -> {
            worker.complete(Thread.currentThread());
            future.join();
            interrupted.complete(Thread.interrupted());
        });

        Thread thread = worker.get();
        Node.eventually(() -> LockSupport.getBlocker(thread) == future);
        pool.shutdownNow();
        Node.eventually(() -> !thread.isInterrupted() && thread.getState() == Thread.State.TIMED_WAITING);

        rival.close();
        assertTrue(interrupted.get());
    }

    @Test
    void joinPreservesAnInterruptAndReportsAFailure() throws Exception {
        client.lock("taken");
        fanOut(1, () -> {
            var future = client.lockAsync("taken", LockOptions.waiting(Duration.ofMillis(50)));
            Thread.currentThread().interrupt();
            Throwable cause = assertThrows(CompletionException.class, future::join).getCause();
            assertTrue(Thread.interrupted());
            return assertInstanceOf(LockTimeoutException.class, cause);
        });
    }
}
