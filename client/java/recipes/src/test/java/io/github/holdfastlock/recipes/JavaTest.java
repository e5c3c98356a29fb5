package io.github.holdfastlock.recipes;

import static io.github.holdfastlock.recipes.Program.assertPrints;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.holdfastlock.LockOptions;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs the README's examples that need no framework, with {@link Work} in place of what they print. */
@Tag("nightly")
class JavaTest {
    private static final String CLASS_PATH = Program.classPath(library -> !library.contains("springframework"));
    private static final String ALL_RAN = ": overlaps=0 held=0 failed=0 finished=" + Crowd.SIZE + "\\.";

    @TempDir
    private Path dir;
    private final String[] options = Manual.CLIENT.block("Several keys").split("\n\n");
    /** The examples that wait for their key. */
    private final List<Example> waiting = new ArrayList<>(List.of(
            new Example("invoices", Manual.CLIENT.block("var billing"), "\"billed\"", "work.run()"),
            new Example("mail", Manual.CLIENT.block("supplyAsync"), "\"sent\"", "work.run()"),
            new Example("gpus", options[0], "lock.slot()", "work.run(lock.slot(), () -> { })"),
            new Example("account/1", options[1], "\"debiting with token \"", "work.run()"),
            new Example("primary", Manual.CLIENT.block("client.watch"), "\"the primary is at \"", "work.run()"),
            new Example("inventory", Manual.CLIENT.block("client.asLock"), "\"counting\"", "work.run()")));
    /** With its full wait, the callers that skip the job would occupy their threads for over a minute. */
    private final Example hourly = new Example("backup",
            Manual.replace("defaults()", "noWait()", Manual.CLIENT.block("var hourly")),
            "\"backing up\"", "work.run()");

    /** Code that locks the key, and the expression in it that the work replaces. */
    private record Example(String key, String code, String expression, String work) {
        String addToCrowds() {
            String keys = "account/1".equals(key) ? "account/1\", \"account/2" : key;
            return """
                    crowds.add(new Crowd("%1$s", List.of("%2$s"), () -> {
                        var work = Work.named("%1$s");
                        %3$s
                    }));
                    """.formatted(key, keys, Manual.replace(expression, work, code));
        }
    }

    JavaTest() throws IOException { }

    @Test
    void moreCallersThanThreadsAllRun() throws Exception {
        String output = run("stay");
        waiting.forEach(example -> assertPrints(example.key + ALL_RAN, output));
        assertPrints("backup: overlaps=0 held=0 failed=0 finished=1\\.", output);
    }

    @Test
    void interruptedCallersLeaveNoKey() throws Exception {
        String output = run("leave");
        waiting.forEach(example -> assertPrints(example.key + ": overlaps=0 held=0 ", output));
        assertPrints("backup: overlaps=0 held=0 failed=\\d+ finished=[01]\\.", output);
        assertPrints("failed with java.lang.InterruptedException", output);
    }

    @Test
    void controlThatIsInterruptedInGet() throws Exception {
        waiting.clear();
        waiting.add(new Example("get", "try (var lock = client.lockAsync(\"get\").get()) { WORK; }", "WORK",
                "work.run()"));
        assertPrints("get: overlaps=0 held=1 ", run("leave"));
    }

    @Test
    void holdersAndWaitersOutlastAFrozenLeader() throws Exception {
        compile();
        try (var cluster = new Cluster(dir); var callers = start(cluster, "Examples", "stay")) {
            for (Example example : waiting) {
                callers.await("working: " + example.key);
            }
            callers.await("working: backup");
            cluster.signalLeader("STOP");
            Files.createFile(dir.resolve("finish"));

            String output = callers.succeed();
            waiting.forEach(example -> assertPrints(example.key + ALL_RAN, output));
            assertPrints("backup: overlaps=0 held=0 failed=\\d+ finished=1\\.", output);
        }
    }

    @Test
    void waitersRunAfterAPauseOfGrantsAndAShortWaitFailsVisibly() throws Exception {
        compile();
        try (var cluster = Cluster.brieflyPaused(dir); var callers = start(cluster, "Examples", "stay")) {
            for (Example example : waiting) {
                assertEquals(List.of(), cluster.awaitWaiters(example.key, 4).list());
            }
            Files.createFile(dir.resolve("finish"));

            String output = callers.succeed();
            waiting.forEach(example -> assertPrints(example.key + ALL_RAN, output));
            assertPrints("backup failed with io.github.holdfastlock.BusyException", output);
            assertPrints("backup: overlaps=0 held=0 failed=" + Crowd.SIZE + " finished=0\\.", output);
        }
    }

    @Test
    void theShutdownHookEndsAWaitInAPauseOfGrants() throws Exception {
        compile();
        try (var cluster = Cluster.pausedForAnHour(dir); var leaving = start(cluster, "Leader");
                var staying = start(cluster, "Leader")) {
            cluster.awaitWaiters("scheduler", 2);
            leaving.terminate();
            leaving.await("handed over");

            cluster.admin("pause", "end");
            staying.await("scheduling");
            assertFalse(leaving.output().contains("scheduling"), leaving.output());
        }
    }

    @Test
    void theShutdownHookFreesAKeyThatOutlastedAFrozenLeader() throws Exception {
        compile();
        try (var cluster = new Cluster(dir); var leader = start(cluster, "Leader"); var rival = cluster.client()) {
            leader.await("scheduling");
            cluster.signalLeader("STOP");
            var longerThanTheLease = LockOptions.waiting(Duration.ofSeconds(20));
            assertTrue(rival.tryLock("scheduler", longerThanTheLease).isEmpty());

            leader.terminate();
            leader.process.waitFor();
            assertPrints("handed over", leader.output());
            assertEquals(List.of(), rival.holders("scheduler").list());
        }
    }

    private String run(String event) throws Exception {
        compile();
        Files.createFile(dir.resolve("finish"));
        try (var cluster = new Cluster(dir)) {
            return start(cluster, "Examples", event).succeed();
        }
    }

    private void compile() throws IOException {
        String crowds = waiting.stream().map(Example::addToCrowds).collect(Collectors.joining()) + hourly.addToCrowds();
        String template = Files.readString(Path.of("src/test/resources/Examples.java.template"));
        String source = template.formatted(crowds, Manual.CLIENT.block("completeOnTimeout"));
        Program.compile(Files.writeString(dir.resolve("Examples.java"), source), CLASS_PATH);
    }

    private Program start(Cluster cluster, String... arguments) throws IOException {
        return Program.java(dir, cluster.endpoints(), CLASS_PATH, arguments);
    }
}
