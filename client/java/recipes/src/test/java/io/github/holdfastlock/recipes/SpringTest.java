package io.github.holdfastlock.recipes;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.holdfastlock.HoldfastClient;
import io.github.holdfastlock.LockOptions;
import io.github.holdfastlock.LockTimeoutException;
import io.github.holdfastlock.spring.HoldfastLockRegistry;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.spi.ToolProvider;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.integration.support.locks.LockRegistry;

/** Runs {@link Jobs} in Spring Boot with the beans of the adapters' README. The controls leave out a step. */
@Tag("nightly")
class SpringTest {
    private static final String CLASS_PATH = Program.classPath(library -> !library.contains("jetbrains"));
    private static final Set<String> JOBS = Set.of("registry", "plain", "extending");
    private static final Harm NONE = new Harm(Set.of(), Set.of(), Set.of());
    /** Longer than the default lease. */
    private static final LockOptions RIVAL = LockOptions.waiting(Duration.ofSeconds(20));
    private static final String BOOT_SCHEDULER = "spring.task.scheduling.pool.size=4\n";
    private static final String VIRTUAL_THREADS = "spring.threads.virtual.enabled=true\nspring.main.keep-alive=true\n";

    @TempDir
    private Path dir;
    private String scheduler = Manual.ADAPTERS.block("taskScheduler");
    private String provider = Manual.ADAPTERS.block("lockProvider");
    private String registry = Manual.ADAPTERS.block("leaderInitiator");
    private String properties = "";

    /** The jobs whose key a rival got while they worked, that did not finish, and whose key outlasted the process. */
    private record Harm(Set<String> overlapped, Set<String> dropped, Set<String> leftHeld) { }

    private interface Event {
        void happen(Cluster cluster, Program application) throws Exception;
    }

    record Consumer(LockRegistry<DistributedLock> registry) { }

    SpringTest() throws IOException { }

    @Test
    void sigtermLetsRenewingJobsFinish() throws Exception {
        assertEquals(NONE, sigterm());
    }

    @Test
    void sigtermLetsExpiringJobsFinish() throws Exception {
        provider = provider.replace("renewing", "expiring");
        assertEquals(NONE, sigterm());
    }

    @Test
    void controlWithoutDependsOnAndRenewal() throws Exception {
        provider = provider.replace("renewing", "expiring");
        scheduler = Manual.without("@DependsOn(\"holdfast\")", scheduler);
        registry = Manual.without(".withRenewalUntilRelease()", registry);
        assertEquals(new Harm(Set.of("registry"), Set.of("extending"), Set.of("plain", "extending")), sigterm());
    }

    @Test
    void withoutDependsOnTheRegistryStillExcludes() throws Exception {
        scheduler = Manual.without("@DependsOn(\"holdfast\")", scheduler);
        assertEquals(new Harm(Set.of(), Set.of("extending"), Set.of()), sigterm());
    }

    @Test
    void bootsOwnSchedulerNeedsNoStep() throws Exception {
        scheduler = "";
        properties = BOOT_SCHEDULER;
        assertEquals(NONE, sigterm());
    }

    @Test
    void bootsOwnSchedulerNeedsNoStepIfItAwaitsTermination() throws Exception {
        scheduler = "";
        properties = BOOT_SCHEDULER + Manual.ADAPTERS.block("await-termination");
        assertEquals(NONE, sigterm());
    }

    @Test
    void virtualThreadsFinishTheirJobs() throws Exception {
        useVirtualThreads();
        properties += Manual.ADAPTERS.block("await-termination");
        assertEquals(NONE, sigterm());
    }

    @Test
    void controlWithVirtualThreadsAndNoWait() throws Exception {
        useVirtualThreads();
        Harm harm = sigterm();
        assertEquals(JOBS, harm.dropped);
        assertEquals(Set.of("plain", "extending"), harm.leftHeld);
    }

    @Test
    void jobsOutlastAFrozenLeader() throws Exception {
        try (var cluster = new Cluster(dir); var application = start(cluster, "Application")) {
            assertEquals(NONE, harm(cluster, application, (nodes, program) -> nodes.signalLeader("STOP")));
        }
    }

    @Test
    void jobsFailVisiblyInAPauseOfGrantsAndThenRun() throws Exception {
        try (var cluster = new Cluster(dir, "--no-grants-until=2200-01-01T00:00:00Z");
                var application = start(cluster, "Application")) {
            application.await("lock job plain: io.github.holdfastlock.BusyException");
            assertFalse(application.output().contains("working: "), application.output());
            cluster.restart();
            assertEquals(NONE, harm(cluster, application, (nodes, program) -> program.terminate()));
        }
    }

    @Test
    void eachTestContextClosesItsClient() throws Exception {
        Files.createFile(dir.resolve("finish"));
        try (var cluster = new Cluster(dir); var client = cluster.client()) {
            String output = start(cluster, "ApplicationTests").succeed();
            assertTrue(output.contains("closed client 1") && output.contains("closed client 2"), output);
            assertEquals(Set.of(), held(client));
        }
    }

    @Test
    void aRegistryOfDistributedLocksIsInjectedAndFailsOnUse() throws Exception {
        try (var cluster = new Cluster(dir); var client = cluster.client();
                var context = new AnnotationConfigApplicationContext()) {
            context.registerBean(HoldfastLockRegistry.class, client, "", LockOptions.defaults());
            context.registerBean(Consumer.class);
            context.refresh();
            LockRegistry<DistributedLock> injected = context.getBean(Consumer.class).registry();
            assertThrows(ClassCastException.class, () -> injected.obtain("key").lock());
        }
    }

    private void useVirtualThreads() {
        assertTrue(Runtime.version().feature() >= 21, "virtual threads need JDK 21 or later");
        scheduler = "";
        properties = VIRTUAL_THREADS;
    }

    /** The scheduler is declared first, so that Spring destroys it last unless it is told otherwise. */
    private Program start(Cluster cluster, String main) throws IOException {
        String template = Files.readString(Path.of("src/test/resources/Application.java.template"));
        Path source = dir.resolve("Application.java");
        Files.writeString(source, template.formatted(scheduler + provider + registry));
        Files.writeString(dir.resolve("application.properties"), properties);

        ToolProvider javac = ToolProvider.findFirst("javac").orElseThrow();
        assertEquals(0, javac.run(System.out, System.err, "-parameters", "-cp", CLASS_PATH, source.toString()));
        return Program.java(dir, cluster.endpoints(), CLASS_PATH, main);
    }

    private Harm sigterm() throws Exception {
        try (var cluster = new Cluster(dir); var application = start(cluster, "Application")) {
            return harm(cluster, application, (nodes, program) -> program.terminate());
        }
    }

    /** Causes the event while all jobs work, lets a rival wait for their keys, and then ends jobs and process. */
    private Harm harm(Cluster cluster, Program application, Event event) throws Exception {
        for (String job : JOBS) {
            application.await("working: " + job);
        }
        event.happen(cluster, application);

        try (var rival = cluster.client()) {
            var granted = new HashMap<String, CompletableFuture<Boolean>>();
            for (String job : JOBS) {
                granted.put(job, rival.withLockAsync(key(job), RIVAL,
                        lock -> CompletableFuture.completedFuture(application.process.isAlive())));
            }
            var overlapped = new HashSet<>(JOBS);
            overlapped.removeIf(job -> !granted.get(job).exceptionally(SpringTest::stayedTaken).join());

            Files.createFile(dir.resolve("finish"));
            application.terminate();
            application.process.waitFor();
            String output = application.output();
            var dropped = new HashSet<>(JOBS);
            dropped.removeIf(job -> output.contains("finished: " + job));
            return new Harm(overlapped, dropped, held(rival));
        }
    }

    private static boolean stayedTaken(Throwable error) {
        assertInstanceOf(LockTimeoutException.class, error);
        return false;
    }

    private static Set<String> held(HoldfastClient client) throws InterruptedException {
        var held = new HashSet<String>();
        for (String job : JOBS) {
            if (!client.holders(key(job)).list().isEmpty()) {
                held.add(job);
            }
        }
        return held;
    }

    private static String key(String job) {
        return "billing/jobs/" + job;
    }
}
