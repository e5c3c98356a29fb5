package io.github.holdfastlock.recipes;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/** What a recipe does under its lock. It lasts until the file "finish" exists, and counts its runs and overlaps. */
public final class Work {
    private static final Map<String, Work> BY_NAME = new ConcurrentHashMap<>();

    final AtomicInteger overlaps = new AtomicInteger();
    final AtomicInteger finished = new AtomicInteger();
    private final String name;
    private final Set<Long> busySlots = ConcurrentHashMap.newKeySet();

    private Work(String name) {
        this.name = name;
    }

    public static Work named(String name) {
        return BY_NAME.computeIfAbsent(name, Work::new);
    }

    public String run() {
        return run(0, () -> { });
    }

    /** Runs in different slots of a semaphore do not overlap. */
    public String run(long slot, Runnable lastStep) {
        System.out.println("working: " + name);
        boolean alone = busySlots.add(slot);
        if (!alone) {
            overlaps.incrementAndGet();
        }

        try {
            do {
                Thread.sleep(20);
            } while (!Files.exists(Path.of("finish")));
        } catch (InterruptedException e) {
            throw new IllegalStateException("the work was interrupted", e);
        } finally {
            busySlots.remove(slot);
        }

        lastStep.run();
        finished.incrementAndGet();
        System.out.println("finished: " + name);
        return name;
    }
}
