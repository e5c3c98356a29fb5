package io.github.holdfastlock.recipes;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.annotation.Scheduled;

/** The jobs of the Spring application. Each works until the file "finish" exists. */
public class Jobs {
    private static final String EVERY_SECOND = "* * * * * *";

    private final LockRegistry<?> registry;

    public Jobs(LockRegistry<?> registry) {
        this.registry = registry;
    }

    @Scheduled(cron = EVERY_SECOND)
    public void registry() throws InterruptedException {
        registry.executeLocked("jobs/registry", () -> work("registry", () -> { }));
    }

    @Scheduled(cron = EVERY_SECOND)
    @SchedulerLock(name = "plain")
    public void plain() throws InterruptedException {
        work("plain", () -> { });
    }

    @Scheduled(cron = EVERY_SECOND)
    @SchedulerLock(name = "extending")
    public void extending() throws InterruptedException {
        work("extending", () -> LockExtender.extendActiveLock(Duration.ofHours(1), Duration.ZERO));
    }

    private static void work(String name, Runnable lastStep) throws InterruptedException {
        System.out.println("working: " + name);
        while (!Files.exists(Path.of("finish"))) {
            Thread.sleep(50);
        }
        lastStep.run();
        System.out.println("finished: " + name);
    }
}
