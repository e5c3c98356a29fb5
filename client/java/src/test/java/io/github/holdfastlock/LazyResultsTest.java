package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.lang.reflect.Proxy;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.SubmissionPublisher;
import java.util.spi.ToolProvider;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The types of other libraries are known by their names, so interfaces with those names stand in for them. */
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
            return Proxy.newProxyInstance(loader, types, (proxy, method, arguments) -> complete);
        }
    }

    @Test
    void everyScopedFormReturnsThemWithOneWarning() throws Exception {
        for (String name : List.of("org.reactivestreams.Publisher", "io.reactivex.rxjava3.core.SingleSource",
                "kotlin.sequences.Sequence", "io.vertx.core.Future")) {
            Object lazy = instance(name, false);
            try (var warnings = new Warnings()) {
                assertSame(lazy, client.withLock(name, lock -> lazy));
                assertSame(lazy, client.campaign(name, LockOptions.noWait(), lock -> lazy));
                assertSame(lazy, client.withLockAsync(name, lock -> CompletableFuture.completedStage(lazy)).get());
                assertEquals(1, warnings.count("runs without the lock"), name);
            }
            assertEquals(List.of(), client.holders(name).list());
        }
    }

    @Test
    void aDirectoryStreamIsReturned() throws Exception {
        try (var warnings = new Warnings()) {
            client.withLock("listing", lock -> Files.newDirectoryStream(dir)).close();
            assertEquals(1, warnings.count("\"listing\" returned a"));
        }
    }

    @Test
    void everyScopedFormRefusesTheOtherTypesOfTheJdk() throws Exception {
        for (Object lazy : List.of(Stream.of(1), List.of(1).iterator(), List.of(1).spliterator(),
                new SubmissionPublisher<>(), new CompletableFuture<>())) {
            String name = lazy.getClass().getName();
            Node.fails(IllegalArgumentException.class, "without the lock", () -> client.withLock(name, lock -> lazy));
            assertThrows(IllegalArgumentException.class,
                    () -> client.campaign(name, LockOptions.noWait(), lock -> lazy));
            var future = client.withLockAsync(name, lock -> CompletableFuture.completedStage(lazy));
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
            Object subject = Proxy.newProxyInstance(loader, types, (proxy, method, arguments) -> null);
            assertReturnedSilently(subject);
        }
    }

    @Test
    void finishedWorkIsReturned() throws Exception {
        for (Object result : List.of(instance("io.vertx.core.Future", true), instance("books.Publisher", false), dir)) {
            assertReturnedSilently(result);
        }
    }

    private void assertReturnedSilently(Object result) throws InterruptedException {
        try (var warnings = new Warnings()) {
            assertSame(result, client.withLock("finished", lock -> result));
            assertEquals(0, warnings.count("without the lock"));
        }
    }
}
