package io.github.holdfastlock;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;

/** Recognizes results whose work would run after the release. It knows libraries by name, and depends on none. */
final class LazyResults {
    /** Types that do their work when they are consumed. Reactor's and RxJava's Flowable are publishers. */
    private static final Set<String> LAZY = Set.of(
            "java.nio.file.DirectoryStream",
            "java.util.Enumeration",
            "java.util.Iterator",
            "java.util.Spliterator",
            "java.util.concurrent.Flow$Publisher",
            "java.util.stream.BaseStream",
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

    /** Futures that implement no interface of the JDK, and the method that says whether one has finished. */
    private static final Map<String, String> FUTURES = Map.of(
            "io.vertx.core.Future", "isComplete",
            "kotlinx.coroutines.Job", "isCompleted",
            "scala.concurrent.Future", "isCompleted");

    private LazyResults() { }

    /** Returns the result, or throws if its work is still to come. */
    static <T> T requireFinished(T result) {
        // A minimal stage is a Future whose isDone throws.
        Object work = result instanceof CompletionStage<?> stage ? stage.toCompletableFuture() : result;
        if (work != null && unfinished(work, work.getClass())) {
            throw new IllegalArgumentException("the function returned a " + result.getClass().getName()
                    + ", whose work would run without the lock; finish it first, or give withLockAsync a stage that"
                    + " completes when it has finished");
        }
        return result;
    }

    /** Examines the work as an instance of the type and of each of its supertypes. */
    private static boolean unfinished(Object work, Class<?> type) {
        if (LAZY.contains(type.getName())) {
            return true;
        }
        if (type == Future.class) {
            return !((Future<?>) work).isDone();
        }
        if (FUTURES.containsKey(type.getName())) {
            return !completed(work, type);
        }
        for (Class<?> implemented : type.getInterfaces()) {
            if (unfinished(work, implemented)) {
                return true;
            }
        }
        return type.getSuperclass() != null && unfinished(work, type.getSuperclass());
    }

    private static boolean completed(Object future, Class<?> type) {
        try {
            return Boolean.TRUE.equals(type.getMethod(FUTURES.get(type.getName())).invoke(future));
        } catch (ReflectiveOperationException e) {
            return false;
        }
    }
}
