package io.github.holdfastlock;

import java.io.FileInputStream;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;

/** A program that exhausts a resource while it uses a client, and then requires that nothing is stuck or kept. */
final class Starved {
    /** A key that was left to its lease would outlast the wait. */
    private static final LockOptions LONG = LockOptions.defaults().withLease(Duration.ofHours(1));
    private static final HoldfastClient CLIENT = HoldfastClient.builder().fromEnvironment().build();
    private static volatile Object[] ballast;
    private static volatile boolean over;

    private Starved() { }

    public static void main(String[] args) throws Exception {
        String key = args[0] + ProcessHandle.current().pid();
        Lock view = CLIENT.asLock(key, LONG);
        List<Callable<?>> uses = List.of(
                () -> CLIENT.withLock(key, LONG, HeldLock::token),
                () -> CLIENT.withLockAsync(key, LONG, _ -> CompletableFuture.completedFuture(1)).get(),
                () -> {
                    view.lock();
                    view.unlock();
                    return null;
                });
        for (Callable<?> use : uses) {
            use.call();
        }
        HeldLock gate = CLIENT.lock(key + "/gate", LONG);
        CompletableFuture<HeldLock> waiter = CLIENT.lockAsync(key + "/gate", LONG.withWait(Duration.ofHours(1)));
        switch (args[0]) {
            case "heap" -> fillHeap(uses);
            case "lease" -> loseATerm(key + "/leader");
            case "stack" -> uses.forEach(Starved::overflow);
            default -> useUpDescriptors(key);
        }
        gate.close();
        waiter.get(30, TimeUnit.SECONDS).close();
        CLIENT.lock(key).close();
        System.out.println("recovered");
    }

    private static void fillHeap(List<Callable<?>> uses) throws InterruptedException {
        List<Thread> threads = uses.stream().map(use -> Workers.daemon("user", () -> repeat(use))).toList();
        threads.forEach(Thread::start);
        for (int round = 0; round < Integer.getInteger("rounds", 3); round++) {
            Thread.sleep(200);
            fill();
            Thread.sleep(300);
            ballast = null;
        }
        over = true;
        for (Thread thread : threads) {
            thread.join(30_000);
            if (thread.isAlive()) {
                throw new AssertionError("a call is stuck at " + Arrays.toString(thread.getStackTrace()));
            }
        }
    }

    private static void fill() {
        for (int size = 1 << 15; size > 0; size /= 8) {
            try {
                while (true) {
                    var more = new Object[size];
                    more[0] = ballast;
                    ballast = more;
                }
            } catch (OutOfMemoryError _) {
                // Smaller pieces may still fit.
            }
        }
    }

    /** Keeps the heap full until a leader has lost its lock. It must be elected again. */
    private static void loseATerm(String key) throws Exception {
        var terms = new LinkedBlockingQueue<HeldLock>();
        Workers.daemon("leader", new FutureTask<>(() -> CLIENT.campaign(key, LONG.withLease(Duration.ofSeconds(2)),
                lock -> {
                    lock.awaitExpiring(Duration.ofMillis(1));
                    terms.add(lock);
                    return lock.awaitExpiring(Duration.ofHours(1));
                }))).start();
        HeldLock first = terms.take();
        while (first.isHeld()) {
            Thread.sleep(50);
            fill();
        }
        ballast = null;
        if (terms.poll(30, TimeUnit.SECONDS) == null) {
            throw new AssertionError("the campaign has ended");
        }
    }

    private static void repeat(Callable<?> use) {
        while (!over) {
            try {
                use.call();
            } catch (Throwable _) {
                // A call may fail during the shortage.
            }
        }
    }

    /** Tries the call with one more frame of room each time, so that it overflows at every point. */
    private static void overflow(Callable<?> use) {
        try {
            overflow(use);
        } catch (StackOverflowError _) {
            try {
                use.call();
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
        }
    }

    private static void useUpDescriptors(String key) throws Exception {
        try (var unconnected = HoldfastClient.builder().fromEnvironment().build()) {
            var files = new ArrayList<FileInputStream>();
            try {
                while (true) {
                    files.add(new FileInputStream("/dev/null"));
                }
            } catch (IOException _) {
                // The first reply of its type. Loading a class from a directory now would need a descriptor.
                if (CLIENT.tryLock(key + "/gate").isPresent()) {
                    throw new AssertionError("a held key was granted");
                }
                CompletableFuture<HeldLock> future = unconnected.lockAsync(key, LONG);
                Thread.sleep(300);
                for (FileInputStream file : files) {
                    file.close();
                }
                future.get(30, TimeUnit.SECONDS).close();
            }
        }
    }
}
