package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.SECOND;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.System.Logger.Level;
import java.nio.channels.SocketChannel;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Waits out a shortage of memory, which any part of the program can cause and any allocation can then suffer. */
final class Shortage {
    private static final long PAUSE = 100 * MILLI;
    private static final int HEADROOM = 256 << 10;
    /** Keeps the compiler from removing the trial allocation. */
    private static volatile byte[] trial;

    private Shortage() { }

    /**
     * Initializes the classes that the client would otherwise first need during a failure. A class whose initializer
     * runs out of memory or file descriptors stays unusable for the life of the JVM.
     */
    static void prepare() {
        try {
            SocketChannel.open().close();
            for (Class<?> type : List.of(Wire.class, Level.class, CompletableFuture.class, Collectors.class,
                    Acquire.Releaser.class, LockOptions.class, Scopes.class, LazyResults.class, Transport.class,
                    HostLookup.class, Config.Tls.class, Op.class, Frame.class, PoolWait.class, Outcome.class,
                    Skip.class)) {
                Class.forName(type.getName());
            }
            Reply.class.getDeclaredClasses(); // loads each type of reply, which may need a descriptor
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        } catch (ClassNotFoundException e) {
            throw new IllegalStateException(e);
        }

        // These calls are made only for the classes and the call sites that they initialize.
        LockSupport.parkNanos(0);
        new AtomicReference<>().compareAndSet(null, null); // its first call allocates
        Stream.of(Text.quote("\0"), Text.duration(Clock.jitter(SECOND))).anyMatch(String::isEmpty);
    }

    /** Returns, after at least one pause, when there is enough memory to make progress. */
    static void awaitEnd() {
        while (true) {
            try {
                LockSupport.parkNanos(PAUSE);
                trial = new byte[HEADROOM];
                trial = null;
                return;
            } catch (OutOfMemoryError _) {
                // The shortage goes on.
            }
        }
    }

    /** Repeats an idempotent action until no shortage interrupts it. */
    static void outlast(Runnable action) {
        while (true) {
            try {
                action.run();
                return;
            } catch (OutOfMemoryError | InternalError _) { // the JVM wraps the former when it links a lambda
                awaitEnd();
            }
        }
    }
}
