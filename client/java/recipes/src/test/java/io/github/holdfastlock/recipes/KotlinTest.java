package io.github.holdfastlock.recipes;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs the README's function for coroutines, and what the README warns of, under the callers of Callers.kt. */
@Tag("nightly")
class KotlinTest {
    private static final String CLASS_PATH = Program.classPath(library -> !library.contains("springframework"));
    private static Path classes;

    @TempDir
    private Path dir;

    @BeforeAll
    static void compile(@TempDir Path output) throws Exception {
        classes = output;
        Files.writeString(classes.resolve("Recipe.kt"), Manual.CLIENT.block("suspend fun"));
        Files.copy(Path.of("src/test/resources/Callers.kt"), classes.resolve("Callers.kt"));
        Program.java(classes, "", CLASS_PATH, "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler", "-no-stdlib", "-no-reflect",
                "-cp", CLASS_PATH, "Recipe.kt", "Callers.kt").succeed();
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
            assertPrints("overlaps=0 held=0 ", callers);
        }
    }

    private void expect(String result, String recipe, String event) throws Exception {
        try (var cluster = new Cluster(dir)) {
            assertPrints(result, start(cluster, recipe, event));
        }
    }

    private static Program start(Cluster cluster, String recipe, String event) throws Exception {
        return Program.java(classes, cluster.endpoints(), CLASS_PATH, "CallersKt", recipe, event);
    }

    private static void assertPrints(String result, Program callers) throws Exception {
        String output = callers.succeed();
        assertTrue(Pattern.compile(result).matcher(output).find(), output);
    }
}
