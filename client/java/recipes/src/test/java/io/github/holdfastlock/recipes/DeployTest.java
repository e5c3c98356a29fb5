package io.github.holdfastlock.recipes;

import static io.github.holdfastlock.recipes.Program.assertPrints;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/**
 * Runs the README's scheduled job, as it is printed, in two Spring Boot processes through deploys. Only the time of day
 * is simulated. The controls have one process, and get a step wrong, as in the reference's table.
 */
@Tag("nightly")
class DeployTest {
    private static final String CLASS_PATH =
            Program.classPath(library -> !library.matches(".*(jetbrains|jdbc|spring-integration).*"));
    private static final String KEY = "billing/report";
    private static final String STARTED = "working: report";
    private static final String COMPLETED = "finished: report";
    private static final String CALLED = "called";
    private static final String BEFORE_TICK = "11:59:59";
    private static final String AFTER_TICK = "12:00:05";
    /** Longer than the 30 s for which Spring waits by default. */
    private static final long LONG_RUN_SECONDS = 35;
    private static final String AWAIT_TERMINATION = """
            spring.task.scheduling.shutdown.await-termination=true
            spring.task.scheduling.shutdown.await-termination-period=15m
            """;

    enum Threads { PLATFORM, VIRTUAL }

    @TempDir
    private Path dir;
    private String recipe = Manual.CLIENT.block("class ReportJob");
    private String properties = Manual.CLIENT.block("pool.size");
    private String earlierBeans = "Reminders.class,";
    private final List<Program> workers = new ArrayList<>();
    private Cluster cluster;
    private Program holder;
    private Program waiter;

    DeployTest() throws IOException { }

    @AfterEach
    void stop() {
        workers.forEach(Program::close);
        if (cluster != null) {
            cluster.close();
        }
    }

    @ParameterizedTest
    @EnumSource
    void aRollingRestartDuringARun(Threads threads) throws Exception {
        startRun(threads);
        terminate(waiter);
        start(AFTER_TICK); // this replacement has missed the tick, so it takes nothing over
        terminate(holder);

        finishLongRun();
        assertCompletedOnce(1);
    }

    @ParameterizedTest
    @EnumSource
    void aRestartOfAll(Threads threads) throws Exception {
        startRun(threads);
        terminate(holder, waiter);
        start(AFTER_TICK);

        finishLongRun();
        assertCompletedOnce(1);
    }

    /** Idle workers exit without using their 15 minutes, and a new one whose clock is behind skips the job. */
    @ParameterizedTest
    @EnumSource
    void aDeployAfterASuccess(Threads threads) throws Exception {
        startRun(threads);
        finishRuns();
        holder.await(CALLED);
        waiter.await(CALLED);

        terminate(holder, waiter);
        awaitExit(holder, waiter);
        start(BEFORE_TICK).await(CALLED);
        assertCompletedOnce(1);
    }

    /** A shutdown that cancels only a waiting call passes the other tests, but loses this run. */
    @ParameterizedTest
    @EnumSource
    void theHolderDiesWhileItFinishes(Threads threads) throws Exception {
        startRun(threads);
        terminate(holder, waiter);
        holder.close();

        waiter.await(STARTED);
        finishRuns();
        awaitExit(waiter);
        assertCompletedOnce(2);
    }

    @Test
    void controlWithoutTheTimeout() throws Exception {
        properties = Manual.without("spring.lifecycle.timeout-per-shutdown-phase=15m", properties);
        startHolder(Threads.PLATFORM);
        terminate(holder);
        assertLost();
    }

    @Test
    void controlWithVirtualThreadsAndBootsScheduler() throws Exception {
        recipe = Manual.without(Manual.schedulerBean(), recipe);
        startHolder(Threads.VIRTUAL);
        terminate(holder);
        assertLost();
    }

    @ParameterizedTest
    @EnumSource
    void controlThatAwaitsTerminationWithoutItsConnection(Threads threads) throws Exception {
        awaitTerminationInstead();
        earlierBeans = "";
        startHolder(threads);
        terminate(holder);
        holder.await("disconnected");

        finishRuns();
        assertLost();
        assertPrints("the connection was stopped", holder.output());
    }

    @ParameterizedTest
    @EnumSource
    void controlThatAwaitsTerminationWithoutItsClient(Threads threads) throws Exception {
        awaitTerminationInstead();
        startHolder(threads);
        terminate(holder);
        assertLost();
        assertPrints("the work was interrupted", holder.output());
    }

    private void awaitTerminationInstead() throws IOException {
        recipe = Manual.without(Manual.schedulerBean(), recipe);
        properties += AWAIT_TERMINATION;
    }

    /** Starts two workers, and returns when the tick runs on one of them while the other waits. */
    private void startRun(Threads threads) throws Exception {
        startHolder(threads);
        waiter = start(BEFORE_TICK);
        cluster.awaitWaiters(KEY, 1);
    }

    private void startHolder(Threads threads) throws Exception {
        String template = Files.readString(Path.of("src/test/resources/Deployed.java.template"));
        Path source = Files.writeString(dir.resolve("Deployed.java"), template.formatted(earlierBeans, recipe));
        Program.compile(source, CLASS_PATH);
        String virtual = "spring.threads.virtual.enabled=true\nspring.main.keep-alive=true\n";
        Files.writeString(dir.resolve("application.properties"),
                threads == Threads.VIRTUAL ? properties + virtual : properties);

        cluster = new Cluster(dir);
        holder = start(BEFORE_TICK);
        holder.await(STARTED);
    }

    private Program start(String time) throws Exception {
        Program worker = Program.java(dir, cluster.endpoints(), CLASS_PATH, "-Dtime=" + time, "Deployed");
        workers.add(worker);
        worker.await("ready");
        return worker;
    }

    private static void terminate(Program... stopping) throws Exception {
        for (Program worker : stopping) {
            worker.terminate();
        }
        for (Program worker : stopping) {
            worker.await("closing");
        }
    }

    private static void awaitExit(Program... stopping) throws InterruptedException {
        for (Program worker : stopping) {
            worker.process.waitFor();
        }
    }

    private void finishRuns() throws IOException {
        Files.createFile(dir.resolve("finish"));
    }

    private void finishLongRun() throws Exception {
        assertFalse(holder.process.waitFor(LONG_RUN_SECONDS, SECONDS), holder.output());
        assertTrue(waiter.process.isAlive(), waiter.output());
        finishRuns();
        awaitExit(holder, waiter);
    }

    private void assertCompletedOnce(long starts) throws Exception {
        assertEquals(List.of(starts, 1L), List.of(count(STARTED), count(COMPLETED)), holder.output() + waiter.output());
        assertPrints(KEY + " +idle .* succeeded ", cluster.admin("jobs"));
    }

    private void assertLost() throws Exception {
        awaitExit(holder);
        assertEquals(0, count(COMPLETED));
    }

    private long count(String line) throws IOException {
        long total = 0;
        for (Program worker : workers) {
            total += worker.count(line);
        }
        return total;
    }
}
