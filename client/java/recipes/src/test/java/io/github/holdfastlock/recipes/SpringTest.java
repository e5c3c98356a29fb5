package io.github.holdfastlock.recipes;

import static io.github.holdfastlock.recipes.Program.assertPrints;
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
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.integration.support.locks.LockRegistry;

/** Runs {@link Jobs} in Spring Boot with the beans of both READMEs. The controls get a step wrong. */
@Tag("nightly")
class SpringTest {
    private static final String CLASS_PATH = Program.classPath(library -> !library.contains("jetbrains"));
    private static final Set<String> JOBS = Set.of("registry", "plain", "extending", "deposit");
    private static final Map<String, String> KEYS = Map.of("registry", "billing/jobs/registry",
            "plain", "billing/jobs/plain", "extending", "billing/jobs/extending", "deposit", "account/1",
            "leader", "billing/leader");
    private static final String ELECTED = "elected: leader";
    private static final Harm NONE = new Harm(Set.of(), Set.of(), Set.of());
    /** Longer than the default lease. */
    private static final LockOptions RIVAL = LockOptions.waiting(Duration.ofSeconds(20));
    private static final String BOOT_SCHEDULER = "spring.task.scheduling.pool.size=4\n";
    private static final String VIRTUAL_THREADS = "spring.threads.virtual.enabled=true\nspring.main.keep-alive=true\n";
    private static final String AWAIT_TERMINATION = """
            spring.task.scheduling.shutdown.await-termination=true
            spring.task.scheduling.shutdown.await-termination-period=60s
            """;

    @TempDir
    private Path dir;
    private String scheduler = Manual.ADAPTERS.block("taskScheduler");
    private String provider = Manual.ADAPTERS.block("lockProvider");
    private String registry = Manual.ADAPTERS.block("leaderInitiator");
    private String deposits = Manual.CLIENT.block("class Deposits");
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

        // A closed client still sends releases while a withLock runs, which would hide the keys that are left held.
        deposits = Manual.replace("client.withLock(\"account/\" + id, lock -> ", "(", deposits);
        var harm = new Harm(Set.of("registry", "deposit"), Set.of("extending"), Set.of("plain", "extending"));
        assertEquals(harm, sigterm());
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
        properties = BOOT_SCHEDULER + AWAIT_TERMINATION;
        assertEquals(NONE, sigterm());
    }

    @Test
    void virtualThreadsFinishTheirJobs() throws Exception {
        scheduler = Manual.schedulerBean();
        properties = VIRTUAL_THREADS + Manual.CLIENT.block("pool.size");
        assertEquals(NONE, sigterm());
    }

    @Test
    void virtualThreadsFinishTheirJobsIfTheyAwaitTermination() throws Exception {
        useVirtualThreads();
        properties += AWAIT_TERMINATION;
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
            assertEquals(NONE, harm(cluster, application, (nodes, _) -> nodes.signalLeader("STOP")));
            assertEquals(1, application.count(ELECTED), application.output());
        }
    }

    @Test
    void expiringJobsOutlastAFrozenLeader() throws Exception {
        provider = provider.replace("renewing", "expiring");
        jobsOutlastAFrozenLeader();
    }

    @Test
    void jobsFailVisiblyInAPauseOfGrantsAndThenRun() throws Exception {
        try (var cluster = Cluster.paused(dir); var application = start(cluster, "Application")) {
            application.await("lock job plain: io.github.holdfastlock.BusyException");
            application.await("BusyException: acquire \"account/1\"");
            application.await("acquire \"billing/leader\"");
            assertFalse(application.output().contains("working: "), application.output());
            assertFalse(application.output().contains(ELECTED), application.output());
            cluster.admin("pause", "end");
            assertEquals(NONE, harm(cluster, application, (_, program) -> program.terminate()));
        }
    }

    @Test
    void expiringJobsFailVisiblyInAPauseOfGrantsAndThenRun() throws Exception {
        provider = provider.replace("renewing", "expiring");
        jobsFailVisiblyInAPauseOfGrantsAndThenRun();
    }

    @Test
    void moreCallersThanThreadsRunOneAtATime() throws Exception {
        String output = crowd("stay");
        String unharmed = ": overlaps=0 held=0 failed=0 finished=";
        assertPrints("registry" + unharmed + Crowd.SIZE + "\\.", output);
        assertPrints("deposit" + unharmed + Crowd.SIZE + "\\.\nbalance=" + Crowd.SIZE + "\\.", output);

        // ShedLock skips a job whose key is taken.
        assertPrints("plain" + unharmed + "[1-9]", output);
        assertPrints("extending" + unharmed + "[1-9]", output);
    }

    @Test
    void moreExpiringCallersThanThreadsRunOneAtATime() throws Exception {
        provider = provider.replace("renewing", "expiring");
        moreCallersThanThreadsRunOneAtATime();
    }

    @Test
    void moreVirtualThreadsThanCarriersRunOneAtATime() throws Exception {
        useVirtualThreads();
        moreCallersThanThreadsRunOneAtATime();
    }

    @Test
    void controlThatLocksInsideTheTransaction() throws Exception {
        deposits = Manual.replace("public long deposit", "@Transactional public long deposit", deposits);
        String output = crowd("stay");
        assertPrints("deposit: .* finished=" + Crowd.SIZE + "\\.\nbalance=(?!" + Crowd.SIZE + ")", output);
    }

    @Test
    void interruptedCallersLeaveNoKey() throws Exception {
        String output = crowd("leave");
        JOBS.forEach(job -> assertPrints(job + ": overlaps=0 held=0 ", output));
        assertPrints("failed with java.lang.InterruptedException", output);
        assertPrints("deposit: .* finished=(\\d+)\\.\nbalance=\\1\\.", output);
    }

    @Test
    void interruptedExpiringCallersLeaveNoKey() throws Exception {
        provider = provider.replace("renewing", "expiring");
        interruptedCallersLeaveNoKey();
    }

    @Test
    void eachTestContextClosesItsClient() throws Exception {
        Files.createFile(dir.resolve("finish"));
        try (var cluster = new Cluster(dir); var client = cluster.client()) {
            String output = start(cluster, "ApplicationTests").succeed();
            assertTrue(output.contains("closed client 1") && output.contains("closed client 2"), output);
            JOBS.forEach(job -> assertPrints("(?s)finished: " + job + ".*closed client 1.*finished: " + job, output));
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
        scheduler = "";
        properties = VIRTUAL_THREADS;
    }

    /** The scheduler is declared first, so that Spring destroys it last unless it is told otherwise. */
    private Program start(Cluster cluster, String... arguments) throws IOException {
        String template = Files.readString(Path.of("src/test/resources/Application.java.template"));
        Path source = dir.resolve("Application.java");
        Files.writeString(source, template.formatted(scheduler + provider + registry, deposits));
        Files.writeString(dir.resolve("application.properties"), properties);

        Program.compile(source, CLASS_PATH);
        return Program.java(dir, cluster.endpoints(), CLASS_PATH, arguments);
    }

    private String crowd(String event) throws Exception {
        Files.createFile(dir.resolve("finish"));
        try (var cluster = new Cluster(dir)) {
            return start(cluster, "ApplicationCallers", event).succeed();
        }
    }

    private Harm sigterm() throws Exception {
        try (var cluster = new Cluster(dir); var application = start(cluster, "Application")) {
            return harm(cluster, application, (_, program) -> program.terminate());
        }
    }

    /** Causes the event while all jobs work, lets a rival wait for their keys, and then ends jobs and process. */
    private Harm harm(Cluster cluster, Program application, Event event) throws Exception {
        for (String job : JOBS) {
            application.await("working: " + job);
        }
        application.await(ELECTED);
        event.happen(cluster, application);

        try (var rival = cluster.client()) {
            var granted = new HashMap<String, CompletableFuture<Boolean>>();
            for (String job : JOBS) {
                granted.put(job, rival.withLockAsync(KEYS.get(job), RIVAL,
                        _ -> CompletableFuture.completedFuture(application.process.isAlive())));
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
        for (String job : KEYS.keySet()) {
            if (!client.holders(KEYS.get(job)).list().isEmpty()) {
                held.add(job);
            }
        }
        return held;
    }
}
