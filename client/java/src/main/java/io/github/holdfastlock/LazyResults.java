package io.github.holdfastlock;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;

/**
 * Recognizes results whose work would run after the release. It knows libraries by name, and depends on none.
 *
 * <p>These rules are frozen. They infer from a result's type whether it has work left, and each extension has also
 * caught results that had none. A program with another kind of result finishes the work inside its function.
 */
final class LazyResults {
    /** Types that do their work when they are consumed. Flux, Mono and Flowable are publishers. */
    private static final Set<String> LAZY = Set.of(
            "java.util.Iterator",
            "java.util.Spliterator",
            "java.util.concurrent.Flow$Publisher",
            "java.util.stream.BaseStream",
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

    /** Their subtypes that start no work: Reactor's constants, and subjects, which only relay what they are given. */
    private static final Set<String> HARMLESS = Set.of(
            "reactor.core.Fuseable$ScalarCallable",
            "reactor.core.publisher.Sinks$Empty",
            "reactor.core.publisher.Sinks$Many",
            "org.reactivestreams.Processor",
            "io.reactivex.subjects.Subject",
            "io.reactivex.rxjava3.subjects.CompletableSubject",
            "io.reactivex.rxjava3.subjects.MaybeSubject",
            "io.reactivex.rxjava3.subjects.SingleSubject",
            "io.reactivex.rxjava3.subjects.Subject",
            "rx.subjects.Subject",
            "kotlinx.coroutines.flow.SharedFlow");

    /**
     * How the names begin of the iterables that consume such a type, as those of toIterable() and blockingIterable().
     * They share no interface but Iterable, which also stands for finished data such as a Path, a page or a tuple.
     */
    private static final List<String> LAZY_ITERABLES = List.of(
            "reactor.core.publisher.",
            "io.reactivex.internal.operators.",
            "io.reactivex.rxjava3.internal.operators.",
            "rx.internal.operators.",
            "rx.observables.",
            "io.smallrye.mutiny.helpers.",
            "kotlin.sequences.");

    /** The result of Mono.share(). It is a processor, but its first subscriber starts its source. */
    private static final String SHARED_MONO = "reactor.core.publisher.NextProcessor";

    /** Futures that implement no interface of the JDK, and the method that says whether one has finished. */
    private static final Map<String, String> FUTURES = Map.of(
            "io.vertx.core.Future", "isComplete",
            "kotlinx.coroutines.Job", "isCompleted",
            "scala.concurrent.Future", "isCompleted");

    private LazyResults() { }

    /** Returns the result, unless its work may be still to come. It looks into no collection, which may load lazily. */
    static <T> T check(T result, LockOptions options) {
        Object work = inspectable(result);
        if (work == null) {
            return result;
        }

        boolean pending = work instanceof Future<?> future && !future.isDone();
        if (pending || isCold(work) || isLazyIterable(work) || isPendingLibraryFuture(work)) {
            // withLockAsync records no success, so in place of once it would run the job on every machine.
            String remedy = options.isOnce()
                    ? "finish it inside the function, as with get() or join() on a future"
                    : "finish it first, or give withLockAsync a stage that completes when it has finished";
            throw new IllegalArgumentException("the function returned a " + result.getClass().getName()
                    + ", whose work would run without the lock; " + remedy);
        }
        return result;
    }

    /**
     * Returns what joining the result would throw if it is a future that has failed, and otherwise null.
     *
     * <p>Do not look for failed futures in a list, such as that of invokeAll. A job may tolerate them: one that accepts
     * a bounced mail would fail on each machine in turn, and send all its other mails each time.
     */
    static RuntimeException failureOf(Object result) {
        if (!(inspectable(result) instanceof Future<?> future)) {
            return null;
        }

        return switch (future.state()) {
            case FAILED -> new CompletionException(future.exceptionNow());
            case CANCELLED -> new CancellationException("the function returned a future that was cancelled");
            case RUNNING, SUCCESS -> null;
        };
    }

    /** A minimal stage is a Future whose isDone throws. */
    private static Object inspectable(Object result) {
        return result instanceof CompletionStage<?> stage ? stage.toCompletableFuture() : result;
    }

    private static boolean isCold(Object work) {
        Class<?> type = work.getClass();
        return type.getName().equals(SHARED_MONO) || (find(type, LAZY) != null && find(type, HARMLESS) == null);
    }

    private static boolean isLazyIterable(Object work) {
        if (!(work instanceof Iterable) || work instanceof Collection) {
            return false;
        }
        return LAZY_ITERABLES.stream().anyMatch(work.getClass().getName()::startsWith);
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
        } catch (ReflectiveOperationException _) {
            return false;
        }
    }
}
