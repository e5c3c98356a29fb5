package io.github.holdfastlock.recipes;

import java.time.Duration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.context.event.EventListener;
import org.springframework.integration.leader.event.OnGrantedEvent;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.annotation.Scheduled;

/** The jobs of the Spring application. */
public class Jobs {
    /** Every second, unless the property "tick" turns the schedule off. */
    public static final String TICK = "${tick:* * * * * *}";

    private final LockRegistry<?> registry;

    public Jobs(LockRegistry<?> registry) {
        this.registry = registry;
    }

    @Scheduled(cron = TICK)
    public void registry() throws InterruptedException {
        registry.executeLocked("jobs/registry", () -> Work.named("registry").run());
    }

    @Scheduled(cron = TICK)
    @SchedulerLock(name = "plain")
    public void plain() {
        Work.named("plain").run();
    }

    @Scheduled(cron = TICK)
    @SchedulerLock(name = "extending")
    public void extending() {
        Work.named("extending").run(0, () -> LockExtender.extendActiveLock(Duration.ofHours(1), Duration.ZERO));
    }

    @EventListener(OnGrantedEvent.class)
    public void elected() {
        System.out.println("elected: leader");
    }
}
