package io.github.holdfastlock.recipes;

import static io.github.holdfastlock.recipes.Program.assertPrints;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.holdfastlock.HeldLock;
import io.github.holdfastlock.LockOptions;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs the manual's functions for coroutines, and what the manual warns of, under the callers of Callers.kt. */
@Tag("nightly")
class KotlinTest {
    private static final String CLASS_PATH = Program.classPath(library -> !library.contains("springframework"));
    private static final String KEY = "key/0";
    private static Path classes;

    @TempDir
    private Path dir;

    @BeforeAll
    static void compile(@TempDir Path output) throws Exception {
        classes = output;
        Files.writeString(classes.resolve("Recipe.kt"), Manual.CLIENT.block("suspend fun"));
        Files.writeString(classes.resolve("Shutdown.kt"), Manual.REFERENCE.block("cancelAndJoin"));
        Files.copy(Path.of("src/test/resources/Callers.kt"), classes.resolve("Callers.kt"));
        Program.java(classes, "", CLASS_PATH, "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler", "-no-stdlib", "-no-reflect",
                "-cp", CLASS_PATH, "Recipe.kt", "Shutdown.kt", "Callers.kt").succeed();
    }

    @Test
    void aCallerThatLeavesAtTheGrantLeavesNoKey() throws Exception {
        expect("overlaps=0 held=0 ", "locked", "leaveAtTheGrant");
    }

    @Test
    void controlThatAwaitsTheLock() throws Exception {
        expect("held=[1-9]", "await", "leaveAtTheGrant");
    }

    @Test
    void blockingWorkKeepsTheKeyAfterATimeout() throws Exception {
        expect("overlaps=0 held=0 ", "locked", "leaveBlockingWork");
    }

    @Test
    void controlWithATimeoutOnTheInnerFuture() throws Exception {
        expect("overlaps=[1-9]", "innerTimeout", "leaveBlockingWork");
    }

    @Test
    void moreCallersThanThreadsAllRun() throws Exception {
        expect("overlaps=0 held=0 finished=300\n", "locked", "crowd");
    }

    @Test
    void coroutinesThatTheWorkLaunchesKeepTheKey() throws Exception {
        expect("overlaps=0 held=0 finished=8\n", "locked", "launchInTheWork");
    }

    @Test
    void theWorkAndItsCallerLearnOfALoss() throws Exception {
        expect("Failure\\(io.github.holdfastlock.LockLostException", "locked", "loseTheLock");
    }

    @Test
    void itWorksInRunTest() throws Exception {
        expect("overlaps=0 held=0 finished=1\n", "locked", "runTest");
    }

    @Test
    void callersThatLeaveAFrozenLeaderLeaveNoKey() throws Exception {
        try (var cluster = new Cluster(dir); var callers = start(cluster, "locked", "leaveBlockingWork")) {
            callers.await("started");
            cluster.signalLeader("STOP");
            assertPrints("overlaps=0 held=0 ", callers.succeed());
        }
    }

    @Test
    void callersThatStayRunAfterAPauseOfGrants() throws Exception {
        try (var cluster = Cluster.brieflyPaused(dir); var callers = start(cluster, "locked", "halfLeaveOnInput")) {
            assertEquals(List.of(), cluster.awaitWaiters(KEY, 16).list());
            callers.process.getOutputStream().close();
            assertPrints("overlaps=0 held=0 finished=8\n", callers.succeed());
        }
    }

    @Test
    void aPauseThatOutlastsTheWaitFailsVisibly() throws Exception {
        try (var cluster = Cluster.paused(dir)) {
            String output = start(cluster, "locked", "callOnce").succeed();
            assertPrints("Failure\\(io.github.holdfastlock.BusyException.*\noverlaps=0 held=0 finished=0\n", output);
        }
    }

    @Test
    void sigtermLetsBlockingWorkFinishAndFreesTheKey() throws Exception {
        assertEquals("overlapped=false finished=1 held=0", sigterm("serveWithTheHook"));
    }

    @Test
    void controlWithoutTheShutdownHook() throws Exception {
        assertEquals("overlapped=false finished=0 held=1", sigterm("serve"));
    }

    @Test
    void workThatOutlastsTheShutdownHookKeepsItsKey() throws Exception {
        try (var cluster = new Cluster(dir); var rival = cluster.client();
                var callers = start(cluster, "locked", "serveWithTwoHooks")) {
            callers.await("working");
            callers.terminate();
            callers.await("closed");

            var longerThanTheLease = LockOptions.waiting(Duration.ofSeconds(20));
            assertTrue(rival.tryLock(KEY, longerThanTheLease).isEmpty(), callers.output());
        }
    }

    /** Sends SIGTERM while one caller works and seven wait, lets a rival wait for the key, and then ends the work. */
    private String sigterm(String event) throws Exception {
        try (var cluster = new Cluster(dir); var rival = cluster.client();
                var callers = start(cluster, "locked", event)) {
            callers.await("working");
            cluster.awaitWaiters(KEY, 7);
            callers.terminate();

            // The rival waits for longer than the client's close does.
            Optional<HeldLock> overlap = rival.tryLock(KEY, LockOptions.waiting(Duration.ofSeconds(3)));
            overlap.ifPresent(HeldLock::close);

            callers.process.getOutputStream().close();
            callers.process.waitFor();
            long finished = callers.count("worked");
            int held = rival.holders(KEY).list().size();
            return "overlapped=" + overlap.isPresent() + " finished=" + finished + " held=" + held;
        }
    }

    private void expect(String result, String recipe, String event) throws Exception {
        try (var cluster = new Cluster(dir)) {
            assertPrints(result, start(cluster, recipe, event).succeed());
        }
    }

    private static Program start(Cluster cluster, String recipe, String event) throws Exception {
        return Program.java(classes, cluster.endpoints(), CLASS_PATH, "CallersKt", recipe, event);
    }
}
