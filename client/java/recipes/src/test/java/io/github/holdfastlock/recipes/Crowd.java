package io.github.holdfastlock.recipes;

import io.github.holdfastlock.HoldfastClient;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** The callers of one recipe, in the program under test. The recipe runs the {@link Work} of the same name. */
public final class Crowd {
    static final int SIZE = 60;

    private final String name;
    private final List<String> keys;
    private final Recipe recipe;
    private final CountDownLatch ended = new CountDownLatch(SIZE);
    private final AtomicInteger failed = new AtomicInteger();

    /** One call of a recipe. */
    public interface Recipe {
        void call() throws Exception;
    }

    public Crowd(String name, List<String> keys, Recipe recipe) {
        this.name = name;
        this.keys = keys;
        this.recipe = recipe;
    }

    /** Submits all calls. If the event is "leave", each is interrupted: in its request, in the queue or in its work. */
    public void start(Executor threads, String event) {
        for (int caller = 0; caller < SIZE; caller++) {
            var started = new CompletableFuture<Void>();
            var task = new FutureTask<Void>(() -> call(started), null);
            if ("leave".equals(event)) {
                long delay = 50L * caller * caller;
                Executor later = CompletableFuture.delayedExecutor(delay, TimeUnit.MICROSECONDS, Runnable::run);
                started.thenRunAsync(() -> task.cancel(true), later);
            }
            threads.execute(task);
        }
    }

    private void call(CompletableFuture<Void> started) {
        try {
            started.complete(null);
            recipe.call();
        } catch (Exception e) {
            failed.incrementAndGet();
            System.out.println(name + " failed with " + e);
        } finally {
            ended.countDown();
        }
    }

    /** Waits for all calls, and prints the harm done. */
    public void report(HoldfastClient client) throws InterruptedException {
        ended.await();

        // Releases go on in the background, and a failover's orphans end with their leases. A leaked lock is renewed.
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(20);
        while (held(client) > 0 && System.nanoTime() < deadline) {
            Thread.sleep(100);
        }

        Work work = Work.named(name);
        System.out.println(name + ": overlaps=" + work.overlaps + " held=" + held(client) + " failed=" + failed
                + " finished=" + work.finished + ".");
    }

    /** A key that was released, and is taken only for its minimum hold, does not count. */
    private long held(HoldfastClient client) throws InterruptedException {
        long held = 0;
        for (String key : keys) {
            held += client.holders(key).list().stream().filter(holder -> !holder.released()).count();
        }
        return held;
    }
}
