package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** What is particular to Java in once and in listed jobs. The conformance suite has the shared rules. */
@Tag("server")
@Timeout(120)
class OnceTest {
    private static final Duration PERIOD = Duration.ofMinutes(10);
    private static final Duration HOUR = Duration.ofHours(1);
    private static final LockOptions LONG = LockOptions.defaults().withLease(HOUR);
    private static final LockOptions LISTED = LockOptions.waiting(PERIOD).atLeast(PERIOD).withListing();
    private static final Pattern RESULT = Pattern.compile("\\b(succeeded|failed|stopped|overran|lost|unknown)\\b");

    private static DurableNode node;
    private final Clock real = Clock.system;
    /** How long the client's machine seems to have been suspended. */
    private volatile long skippedNanos;
    private HoldfastClient client;

    @BeforeAll
    static void startNode(@TempDir Path dir) throws IOException {
        node = new DurableNode(dir);
    }

    @AfterAll
    static void stopNode() {
        node.close();
    }

    @BeforeEach
    void openClient() {
        Clock.system = new Clock(System::nanoTime, () -> (System.nanoTime() + skippedNanos) / Clock.MILLI,
                () -> System.nanoTime() + skippedNanos);
        client = node.client();
    }

    @AfterEach
    void closeClient() {
        client.close();
        Clock.system = real;
    }

    @Test
    void aSuccessReturnsItsValueAndTheNextCallSkips() throws Exception {
        assertEquals(new OnceResult<>(true, "sent"), client.once("a", PERIOD, _ -> "sent"));
        assertEquals(new OnceResult<>(false, null), client.once("a", PERIOD, _ -> fail("it ran again")));
        assertResults("a", "succeeded");
    }

    /** The first call seems to last a period, as that of a job whose next tick comes just after its success. */
    @Test
    void aSkipWarnsIfItIsProbablyTheNextTick() throws Exception {
        try (var warnings = new Warnings(); var other = node.client()) {
            client.once("same", PERIOD, _ -> null);
            assertFalse(client.once("same", PERIOD, _ -> null).ran());
            assertEquals(0, warnings.count("was due"));

            client.once("next", PERIOD, LONG, _ -> {
                skip(PERIOD);
                return null;
            });
            for (HoldfastClient caller : List.of(client, client, other)) {
                assertFalse(caller.once("next", PERIOD, _ -> null).ran());
            }
            assertEquals(2, warnings.count("\"next\", because another run has completed it; that run was due 6"));
        }
    }

    @Test
    void anExceptionAnErrorAndALazyResultAreFailures() throws Exception {
        var checked = new IOException("disk full");
        assertSame(checked, assertThrows(IOException.class, () -> client.once("b", PERIOD, _ -> {
            throw checked;
        })));
        assertThrows(StackOverflowError.class, () -> client.once("b", PERIOD, _ -> {
            throw new StackOverflowError();
        }));
        rejects("finish it", () -> client.once("b", PERIOD, _ -> Stream.of()));
        assertResults("b", "failed", "failed", "failed");
    }

    /** withLockAsync would run the job on every machine. */
    @Test
    void theErrorForUnfinishedWorkAdvisesWithLockAsyncOnlyOutsideOnce() {
        for (Object work : List.of(new CompletableFuture<>(), Stream.of())) {
            var error = Node.fails(IllegalArgumentException.class, "finish it inside the function",
                    () -> client.once("pending", PERIOD, _ -> work));
            assertFalse(error.getMessage().contains("withLockAsync"), error.getMessage());
            rejects("give withLockAsync a stage", () -> client.withLock("pending", _ -> work));
        }
    }

    @Test
    void aFailedFutureInAReturnedListIsNoFailure() throws Exception {
        var mails = List.of(CompletableFuture.completedFuture(1), CompletableFuture.failedFuture(new IOException()));
        assertTrue(client.once("list", PERIOD, _ -> mails).ran());
        assertResults("list", "succeeded");
    }

    @Test
    void aReturnedFutureThatHasFailedIsAFailure() throws Exception {
        var cause = new IOException("disk full");
        var task = new FutureTask<>(() -> {
            throw cause;
        });
        task.run();
        var futures = List.of(task, CompletableFuture.failedFuture(cause), CompletableFuture.failedStage(cause));
        for (Object future : futures) {
            var thrown = assertThrows(CompletionException.class, () -> client.once("future", PERIOD, _ -> future));
            assertSame(cause, thrown.getCause());
        }

        var cancelled = new CompletableFuture<>();
        cancelled.cancel(false);
        assertThrows(CancellationException.class, () -> client.once("future", PERIOD, _ -> cancelled));
        assertTrue(client.once("future", PERIOD, _ -> CompletableFuture.completedStage(1)).ran());
        assertResults("future", "succeeded", "failed", "failed", "failed", "failed");

        assertSame(task, client.withLock("blocking", LISTED, _ -> task));
        assertResults("blocking", "failed");
        assertSame(task, client.withLockAsync("async", LISTED, _ -> CompletableFuture.completedStage(task)).get());
        assertResults("async", "failed");
    }

    @Test
    void anInterruptStopsTheJobHoweverTheWorkEnds() throws Exception {
        Node.fails(InterruptedException.class, "does not count", () -> client.once("c", PERIOD, _ -> interrupt()));
        assertFalse(Thread.interrupted());

        assertThrows(InterruptedException.class, () -> client.once("c", PERIOD, _ -> {
            throw new InterruptedException();
        }));
        assertThrows(IllegalStateException.class, () -> client.once("c", PERIOD, _ -> {
            throw new IllegalStateException(interrupt());
        }));
        assertTrue(Thread.interrupted());
        assertResults("c", "stopped", "stopped", "stopped");
    }

    @Test
    void theInterruptAtTheMaximumHoldIsAnOverrun() throws Exception {
        assertThrows(InterruptedException.class, () -> client.once("d", PERIOD, LONG.atMost(PERIOD), lock -> {
            lock.onExpiring(Thread.currentThread()::interrupt);
            skip(PERIOD);
            return new CompletableFuture<>().get();
        }));
        assertResults("d", "overran");
    }

    @Test
    void workThatReturnsWhenItsLockIsExpiringHasNotSucceeded() throws Exception {
        LockOptions options = LONG.withGrace(HOUR.dividedBy(2));
        Node.fails(LockLostException.class, "about to expire", () -> client.once("expiring", PERIOD, options, lock -> {
            node.kill();
            skip(HOUR.dividedBy(2));
            assertTrue(lock.isExpiring());
            node.start();
            return null;
        }));
        assertResults("expiring", "lost");
    }

    @Test
    void workThatReleasesItsOwnLockKeepsTheKeyUntilItEnds() throws Exception {
        assertTrue(client.once("e", PERIOD, LONG, lock -> {
            try (lock) {
                lock.releaseAsync().get();
            }
            lock.check();
            assertThrows(LockTimeoutException.class, () -> client.once("e", PERIOD, LockOptions.noWait(), _ -> null));
            return null;
        }).ran());
        assertFalse(client.once("e", PERIOD, _ -> null).ran());
    }

    /** The callback would interrupt the recording, if the lock could still be lost once the work has ended. */
    @Test
    void aSuccessIsRecordedAfterAnOutageThatOutlastsTheLeaseAndTheMaximumHold() throws Exception {
        try (var warnings = new Warnings()) {
            var worked = new CompletableFuture<HeldLock>();
            var call = new FutureTask<>(() -> client.once("f", PERIOD, LONG.atMost(HOUR), lock -> {
                lock.onExpiring(Thread.currentThread()::interrupt);
                node.kill();
                return worked.complete(lock);
            }).ran() && !Thread.interrupted());
            NodeTestBase.start(call);
            awaitRecording(worked.get());
            skip(HOUR.multipliedBy(2));
            Node.eventually(() -> call.isDone() || warnings.count("\"f\" has succeeded; trying for up to") > 0);
            node.start();

            assertTrue(call.get());
            assertEquals(0, warnings.count("lost the lock"));
        }
        assertResults("f", "succeeded");
    }

    @Test
    void anInterruptEndsTheRecordingAndIsPreserved() throws Exception {
        var worked = new CompletableFuture<HeldLock>();
        var call = new FutureTask<>(() -> {
            Node.fails(NotRecordedException.class, "may run again", () -> client.once("g", PERIOD, LONG, lock -> {
                node.kill();
                return worked.complete(lock);
            }));
            return Thread.interrupted();
        });
        Thread caller = NodeTestBase.start(call);
        awaitRecording(worked.get());
        caller.interrupt();

        try {
            assertTrue(call.get());
        } finally {
            node.start();
        }
        assertResults("g", "succeeded");
        assertTrue(client.once("g", PERIOD, _ -> null).ran());
    }

    @Test
    void aListedJobReportsItsOutcomeAndReturnsAsWithoutTheOption() throws Exception {
        assertEquals("interrupted", client.withLock("h", LISTED, _ -> interrupt()));
        assertTrue(Thread.interrupted());
        assertResults("h", "stopped");

        assertEquals(1, client.withLockAsync("i", LISTED, _ -> CompletableFuture.completedFuture(1)).get());
        assertResults("i", "succeeded");
        assertTrue(client.holders("i").list().getFirst().released());

        var failure = client.withLockAsync("j", LISTED, _ -> CompletableFuture.failedFuture(new IOException()));
        assertThrows(ExecutionException.class, failure::get);
        assertResults("j", "failed");
    }

    @Test
    void aListedJobWhoseFutureIsCancelledHasStopped() throws Exception {
        var started = new CompletableFuture<Void>();
        var work = new CompletableFuture<Void>();
        var call = client.withLockAsync("k", LISTED, _ -> {
            started.complete(null);
            return work;
        });
        started.get();
        call.thenRun(() -> { }).cancel(false);
        work.complete(null);
        assertResults("k", "stopped");
    }

    @Test
    void argumentsThatContradictTheCallAreRejectedWithTheRemedy() throws Exception {
        Map.of("remove withLimit", LONG.withLimit(2), "or shared", LONG.shared(),
                "remove atLeast", LONG.atLeast(PERIOD), "remove withoutRenewal", LONG.withoutRenewal(),
                "remove withListing", LONG.withListing())
                .forEach((remedy, options) -> rejects(remedy, () -> client.once("l", PERIOD, options, _ -> null)));
        rejects("use 1 s to 24 h", () -> client.once("l", Duration.ofMillis(999), _ -> null));
        rejects("use 1 s to 24 h", () -> client.once("l", Duration.ofHours(25), _ -> null));
        rejects("use 1 to 498", () -> client.once("l".repeat(499), PERIOD, _ -> null));
        assertTrue(client.once("l".repeat(498), PERIOD, _ -> null).ran());

        rejects("add atLeast", () -> client.withLock("l", LONG.withListing(), _ -> null));
        rejects("remove withLimit", () -> client.withLockAsync("l", LISTED.withLimit(2), _ -> null));
        List<Executable> withoutJob = List.of(() -> client.lock("l", LISTED), () -> client.lockAsync("l", LISTED),
                () -> client.tryLock("l", LISTED), () -> client.lockAll(List.of("l", "m"), LISTED),
                () -> client.asLock("l", LISTED), () -> client.campaign("l", LISTED, _ -> null));
        withoutJob.forEach(call -> rejects("use withLock or withLockAsync", call));
    }

    private void skip(Duration time) {
        skippedNanos = time.plusSeconds(1).toNanos();
    }

    private static void awaitRecording(HeldLock lock) throws Exception {
        Node.eventually(() -> !lock.hold.held()); // the recording gives the lock up as it begins
    }

    private static void rejects(String remedy, Executable call) {
        Node.fails(IllegalArgumentException.class, remedy, call);
    }

    private static String interrupt() {
        Thread.currentThread().interrupt();
        return "interrupted";
    }

    /** Waits for the job's release, and checks the results of its runs. */
    private void assertResults(String key, String... expected) throws Exception {
        Node.eventually(() -> client.holders(key).list().stream().allMatch(Holder::released));
        String history = node.history(key);
        assertEquals(List.of(expected), RESULT.matcher(history).results().map(MatchResult::group).toList(), history);
    }
}
