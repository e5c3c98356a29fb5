package io.github.holdfastlock;

import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;

/** Recognizes results whose work would run after the release. It knows libraries by name, and depends on none. */
final class LazyResults {
    /** Lazy types that are refused. Adding one would break the programs that return it. */
    private static final Set<String> REFUSED = Set.of(
            "java.util.Iterator",
            "java.util.Spliterator",
            "java.util.concurrent.Flow$Publisher",
            "java.util.stream.BaseStream");

    /**
     * Types that may do their work when they are consumed, or only wrap a finished result, as Single.just does. Flux,
     * Mono and Flowable are publishers.
     */
    private static final Set<String> LAZY = Set.of(
            "java.nio.file.DirectoryStream",
            "org.reactivestreams.Publisher",
            "io.reactivex.CompletableSource",
            "io.reactivex.MaybeSource",
            "io.reactivex.ObservableSource",
            "io.reactivex.SingleSource",
            "io.reactivex.parallel.ParallelFlowable",
            "io.reactivex.rxjava3.core.CompletableSource",
            "io.reactivex.rxjava3.core.MaybeSource",
            "io.reactivex.rxjava3.core.ObservableSource",
            "io.reactivex.rxjava3.core.SingleSource",
            "io.reactivex.rxjava3.parallel.ParallelFlowable",
            "rx.Completable",
            "rx.Observable",
            "rx.Single",
            "io.smallrye.mutiny.Uni",
            "kotlin.sequences.Sequence",
            "kotlinx.coroutines.flow.Flow",
            "scala.collection.Iterator");

    /** Subjects and their kin, which only relay the values that are pushed into them. */
    private static final Set<String> HOT = Set.of(
            "org.reactivestreams.Processor",
            "io.reactivex.subjects.Subject",
            "io.reactivex.rxjava3.subjects.Subject",
            "rx.subjects.Subject",
            "kotlinx.coroutines.flow.SharedFlow");

    /** Futures that implement no interface of the JDK, and the method that says whether one has finished. */
    private static final Map<String, String> FUTURES = Map.of(
            "io.vertx.core.Future", "isComplete",
            "kotlinx.coroutines.Job", "isCompleted",
            "scala.concurrent.Future", "isCompleted");

    /** The names of the classes that have been warned about. */
    private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

    private static final String REMEDY =
            "finish it first, or give withLockAsync a stage that completes when it has finished";

    private LazyResults() { }

    /** Returns the result unless it is refused. If its work may be still to come, this warns once for its class. */
    static <T> T check(HeldLock lock, T result) {
        // A minimal stage is a Future whose isDone throws.
        Object work = result instanceof CompletionStage<?> stage ? stage.toCompletableFuture() : result;
        if (work == null) {
            return result;
        }

        String type = result.getClass().getName();
        boolean pending = work instanceof Future<?> future && !future.isDone();
        if (pending || isCold(work, REFUSED)) {
            throw new IllegalArgumentException(
                    "the function returned a " + type + ", whose work would run without the lock; " + REMEDY);
        }

        if (isCold(work, LAZY) || isPendingLibraryFuture(work)) {
            warnOnce(lock, type);
        }
        return result;
    }

    private static void warnOnce(HeldLock lock, String type) {
        boolean first = WARNED.add(type);
        if (first) {
            Workers.logNow(Level.WARNING, "the function under the lock on " + lock.hold + " returned a " + type
                    + ", and any work that it defers runs without the lock; " + REMEDY, null);
        }
    }

    private static boolean isCold(Object work, Set<String> names) {
        return find(work.getClass(), names) != null && find(work.getClass(), HOT) == null;
    }

    private static boolean isPendingLibraryFuture(Object work) {
        Class<?> futureType = find(work.getClass(), FUTURES.keySet());
        return futureType != null && !completed(work, futureType);
    }

    /** Returns the type or a supertype that has one of the names, or null. */
    private static Class<?> find(Class<?> type, Set<String> names) {
        if (type == null || names.contains(type.getName())) {
            return type;
        }

        for (Class<?> implemented : type.getInterfaces()) {
            Class<?> found = find(implemented, names);
            if (found != null) {
                return found;
            }
        }
        return find(type.getSuperclass(), names);
    }

    private static boolean completed(Object future, Class<?> type) {
        try {
            String method = FUTURES.get(type.getName());
            Object answer = type.getMethod(method).invoke(future);
            return Boolean.TRUE.equals(answer);
        } catch (ReflectiveOperationException e) {
            return false;
        }
    }
}
