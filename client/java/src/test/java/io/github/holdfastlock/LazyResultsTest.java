package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Proxy;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.SubmissionPublisher;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.spi.ToolProvider;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Sinks;
import reactor.util.function.Tuples;

/** Libraries are known by the names of their types. Reactor is real here, and interfaces stand in for the others. */
class LazyResultsTest extends NodeTestBase {
    @TempDir
    Path dir;

    /** Returns an object that implements the named interface indirectly. */
    private Object instance(String name, boolean complete) throws Exception {
        int dot = name.lastIndexOf('.');
        String simpleName = name.substring(dot + 1);
        Path source = Files.writeString(dir.resolve(simpleName + ".java"), """
                package %s;
                public interface %s { boolean isComplete(); interface Derived extends %2$s { } }
                """.formatted(name.substring(0, dot), simpleName));
        ToolProvider javac = ToolProvider.findFirst("javac").orElseThrow();
        assertEquals(0, javac.run(System.out, System.err, "-d", dir.toString(), source.toString()));
        try (var loader = new URLClassLoader(new URL[] {dir.toUri().toURL()})) {
            Class<?>[] types = {loader.loadClass(name + "$Derived")};
            return Proxy.newProxyInstance(loader, types, (_, _, _) -> complete);
        }
    }

    @Test
    void everyScopedFormRefusesLazyResults() throws Exception {
        try (var listing = Files.newDirectoryStream(dir)) {
            assertRefused(Stream.of(1), List.of(1).iterator(), List.of(1).spliterator(), new SubmissionPublisher<>(),
                    new CompletableFuture<>(), listing);
        }
        assertRefused(instance("io.reactivex.rxjava3.core.SingleSource", false),
                instance("kotlin.sequences.Sequence", false), instance("io.vertx.core.Future", false));
    }

    @Test
    void coldWorkOfReactorNeverRuns() throws Exception {
        var runs = new AtomicInteger();
        assertRefused(Mono.fromCallable(runs::incrementAndGet), Mono.fromRunnable(runs::incrementAndGet),
                Mono.just(1).map(runs::addAndGet), Flux.defer(() -> Flux.just(runs.incrementAndGet())),
                Flux.range(1, 3).doOnNext(runs::addAndGet).then(), Flux.range(1, 3).parallel(),
                Sinks.<Integer>one().asMono().map(runs::addAndGet), Mono.fromCallable(runs::incrementAndGet).share());
        assertEquals(0, runs.get());
    }

    @Test
    void iterablesOfColdWorkAreRefused() throws Exception {
        var runs = new AtomicInteger();
        assertRefused(Flux.range(1, 3).doOnNext(runs::addAndGet).toIterable());
        assertEquals(0, runs.get());
    }

    @Test
    void iterablesOfFinishedDataAreReturned() throws Exception {
        for (Object result : List.of(Flux.range(1, 3).collectList().block(), Tuples.of(1, 2), dir)) {
            assertReturned(result);
        }
    }

    @Test
    void constantsAndSinksOfReactorAreReturned() throws Exception {
        for (Object result : List.of(Mono.just(1), Mono.empty(), Mono.error(new Exception()), Flux.just(1),
                Flux.empty(), Sinks.one().asMono(), Sinks.empty().asMono(), Sinks.many().replay().all().asFlux(),
                Sinks.many().multicast().onBackpressureBuffer().asFlux())) {
            assertReturned(result);
        }
    }

    @Test
    void aStageOfReactorRunsUnderTheLock() throws Exception {
        var held = client.withLockAsync("reactor",
                lock -> Mono.delay(Duration.ofMillis(50)).map(_ -> lock.isHeld()).toFuture());
        assertTrue(held.get());
    }

    @Test
    void aCollectionIsNotLoaded() throws Exception {
        assertReturned(Proxy.newProxyInstance(null, new Class<?>[] {List.class}, (_, method, _) -> {
            throw new AssertionError("called " + method);
        }));
    }

    private void assertRefused(Object... results) throws Exception {
        for (Object lazy : results) {
            String name = lazy.getClass().getName();
            Node.fails(IllegalArgumentException.class, "without the lock", () -> client.withLock(name, _ -> lazy));
            assertThrows(IllegalArgumentException.class,
                    () -> client.campaign(name, LockOptions.noWait(), _ -> lazy));
            var future = client.withLockAsync(name, _ -> CompletableFuture.completedStage(lazy));
            var failure = assertThrows(ExecutionException.class, future::get);
            assertInstanceOf(IllegalArgumentException.class, failure.getCause());
            assertEquals(List.of(), client.holders(name).list());
        }
    }

    @Test
    void aSubjectIsReturned() throws Exception {
        instance("rx.Observable", false);
        instance("rx.subjects.Subject", false);
        try (var loader = new URLClassLoader(new URL[] {dir.toUri().toURL()})) {
            Class<?>[] types = {loader.loadClass("rx.Observable"), loader.loadClass("rx.subjects.Subject")};
            Object subject = Proxy.newProxyInstance(loader, types, (_, _, _) -> null);
            assertReturned(subject);
        }
    }

    @Test
    void finishedWorkIsReturned() throws Exception {
        for (Object result : List.of(instance("io.vertx.core.Future", true), instance("books.Publisher", false), dir)) {
            assertReturned(result);
        }
    }

    private void assertReturned(Object result) throws InterruptedException {
        assertSame(result, client.withLock("finished", _ -> result));
    }
}
