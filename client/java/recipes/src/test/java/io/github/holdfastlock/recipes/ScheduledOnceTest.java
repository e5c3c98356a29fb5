package io.github.holdfastlock.recipes;

import static io.github.holdfastlock.recipes.Program.assertPrints;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/**
 * Runs the README's scheduled job in three Spring Boot processes. Their schedulers call it every second, and the end of
 * the job's marker stands for the next hour, so that no assertion depends on how soon a process runs.
 */
@Tag("nightly")
class ScheduledOnceTest {
    private static final String CLASS_PATH = Program.classPath(library -> !library.matches(".*(jetbrains|jdbc).*"));
    private static final String KEY = "billing/report";

    @TempDir
    private Path dir;
    private final String recipe = Manual.CLIENT.block("class ReportJob");
    private final List<Program> workers = new ArrayList<>();
    /** How many runs of each worker the test has seen. */
    private final Map<Program, Long> runs = new HashMap<>();

    ScheduledOnceTest() throws IOException { }

    @AfterEach
    void stopWorkers() {
        workers.forEach(Program::close);
    }

    @Test
    void theAdaptersPageShowsTheSameMethod() throws IOException {
        assertTrue(recipe.contains(Manual.ADAPTERS.block("client.once").indent(4)));
    }

    @Test
    void eachTickCompletesOnceAndAFailureIsTakenOver() throws Exception {
        try (var cluster = new Cluster(dir)) {
            startWorkers(cluster);
            Program failing = nextRun();
            cluster.awaitWaiters(KEY, 2);
            awaitOtherJobs(); // although a thread of each worker is in once
            end(failing, 'F');
            failing.await("the mail server is down");

            Program successor = nextRun();
            assertNotSame(failing, successor);
            complete(cluster, successor);
            assertPrints("(?s)succeeded.*failed|failed.*succeeded", cluster.admin("history", KEY));

            for (int tick = 0; tick < 2; tick++) {
                cluster.admin("break", KEY + ".holdfast-once");
                complete(cluster, nextRun());
            }
            assertEquals(3, cluster.admin("history", KEY).lines().filter(line -> line.contains("succeeded")).count());
        }

        for (Program worker : workers) {
            assertFalse(worker.output().matches("(?s).*holdfastlock\\.\\w+Exception.*"), worker.output());
        }
    }

    private void startWorkers(Cluster cluster) throws IOException {
        String template = Files.readString(Path.of("src/test/resources/Worker.java.template"));
        String source = template.formatted(Manual.replace("0 0 * * * *", "* * * * * *", recipe));
        Program.compile(Files.writeString(dir.resolve("Worker.java"), source), CLASS_PATH);
        Files.writeString(dir.resolve("application.properties"), Manual.CLIENT.block("pool.size"));

        for (int i = 0; i < 3; i++) {
            workers.add(Program.java(dir, cluster.endpoints(), CLASS_PATH, "Worker"));
        }
    }

    /** Lets a run succeed while the other workers wait, and checks that they skip the job. */
    private void complete(Cluster cluster, Program running) throws Exception {
        cluster.awaitWaiters(KEY, 2);
        end(running, 'S');
        try (var client = cluster.client()) {
            while (!client.holders(KEY).list().isEmpty() || client.holders(KEY).waiters() > 0) {
                assertNoFurtherRun();
                Thread.sleep(50);
            }
        }

        awaitOtherJobs();
        assertNoFurtherRun();
        assertPrints(KEY + " +idle .* succeeded ", cluster.admin("jobs"));
    }

    private void assertNoFurtherRun() throws IOException {
        for (Program worker : workers) {
            assertEquals(runs.getOrDefault(worker, 0L), worker.count("sending"), worker.output());
        }
    }

    /** Returns the worker that starts the next run. */
    private Program nextRun() throws IOException, InterruptedException {
        while (true) {
            for (Program worker : workers) {
                assertTrue(worker.process.isAlive(), worker.output());
                if (worker.count("sending") > runs.getOrDefault(worker, 0L)) {
                    runs.merge(worker, 1L, Long::sum);
                    return worker;
                }
            }
            Thread.sleep(50);
        }
    }

    /** Waits until the scheduler of each worker has run its other job again. */
    private void awaitOtherJobs() throws IOException, InterruptedException {
        var before = new HashMap<Program, Long>();
        for (Program worker : workers) {
            before.put(worker, worker.count("other job"));
        }

        for (Program worker : workers) {
            while (worker.count("other job") == before.get(worker)) {
                Thread.sleep(50);
            }
        }
    }

    private static void end(Program worker, char outcome) throws IOException {
        worker.process.getOutputStream().write(outcome);
        worker.process.getOutputStream().flush();
    }
}
