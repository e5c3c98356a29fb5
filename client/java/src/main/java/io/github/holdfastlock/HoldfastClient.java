package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;

/**
 * A client of a holdfast cluster. It is thread-safe, and one serves a whole program: all calls share one connection.
 *
 * <pre>{@code
 * try (var client = HoldfastClient.connect("10.0.0.1,10.0.0.2,10.0.0.3")) {
 *     Report report = client.withLock("nightly-report", lock -> writeReport(lock.token()));
 * }
 * }</pre>
 *
 * <p>A call fails with a subclass of {@link HoldfastException}. An interrupt or a cancelled future takes a waiting call
 * out of the queue, and releases a grant that was already in flight. Futures complete on worker threads, so their
 * stages may block.
 */
public final class HoldfastClient implements AutoCloseable {
    final Engine engine;
    private final Map<Thread, Map<String, LockView.Entry>> viewEntries = new ConcurrentHashMap<>();

    /**
     * The work of an elected leader.
     *
     * @param <T> its result
     * @param <E> the checked exception that it throws, if any
     */
    @FunctionalInterface
    public interface Leader<T, E extends Exception> {
        /** Leads, and returns soon after {@link HeldLock#isExpiring}. */
        T lead(HeldLock lock) throws E, InterruptedException;
    }

    /**
     * Work that is done under a lock.
     *
     * @param <T> its result
     * @param <E> the checked exception that it throws, if any
     */
    @FunctionalInterface
    public interface Work<T, E extends Exception> {
        /** Does all of the work, or returns soon after {@link HeldLock#isExpiring}. */
        T run(HeldLock lock) throws E, InterruptedException;
    }

    HoldfastClient(Config config) {
        Shortage.prepare();
        engine = new Engine(config);
        engine.loop.start();
    }

    /** Connects to the nodes, given as host or host:port, and waits up to five seconds for a leader. */
    public static HoldfastClient connect(String... endpoints) {
        return builder().endpoints(endpoints).connect();
    }

    /** Connects as HOLDFAST_ENDPOINTS and the other variables say. */
    public static HoldfastClient fromEnvironment() {
        return builder().fromEnvironment().connect();
    }

    /** Returns a builder for a client with TLS, a secret or other settings. */
    public static ClientBuilder builder() {
        return new ClientBuilder();
    }

    void awaitLeader() {
        long timeout = Math.max(Engine.TRANSPORT_TIMEOUT, 4 * engine.config.connectTimeout());
        Calls.awaitUninterruptibly(new Job<Session>(engine) {
            private final long until = Clock.now() + timeout;
            private long extension;

            @Override
            void advance() {
                // Allow more time under overload, because a whole fleet may be starting, or this JVM under a CPU limit.
                if (Clock.now() >= until && engine.connector.diagnosis.suggestsOverload()) {
                    extension = 3 * Engine.TRANSPORT_TIMEOUT;
                }

                Session session = engine.session(this, until + extension, false, true);
                if (session != null) {
                    succeed(session);
                }
            }
        });
    }

    /** Calls {@link #withLock(String, LockOptions, Work)} with the default options. */
    public <T, E extends Exception> T withLock(String key, Work<T, E> work) throws E, InterruptedException {
        return withLock(key, LockOptions.defaults(), work);
    }

    /**
     * Waits for the key, runs the work on this thread, releases the key however the work ends, and returns its result.
     *
     * @throws LockTimeoutException if the key stayed taken for the whole wait
     * @throws LockLostException if the lock was lost; an exception of the work has it as a suppressed one instead
     * @throws IllegalArgumentException if the result is a stream, an iterator, a cold publisher or its iterable, or an
     *     unfinished future, whose work would run after the release
     */
    public <T, E extends Exception> T withLock(String key, LockOptions options, Work<T, E> work)
            throws E, InterruptedException {
        Objects.requireNonNull(work, "work");
        HeldLock lock = await(List.of(Key.of(key)), options.forFunction(), Acquire.Releaser.SCOPE);
        return Scopes.run(lock, work);
    }

    /** Calls {@link #withLockAsync(String, LockOptions, Function)} with the default options. */
    public <T> CompletableFuture<T> withLockAsync(String key,
            Function<? super HeldLock, ? extends CompletionStage<T>> work) {
        return withLockAsync(key, LockOptions.defaults(), work);
    }

    /**
     * Waits for the key, calls the function on a worker thread, and releases the key when its stage has completed. The
     * future then completes as {@link #withLock(String, LockOptions, Work)} would. Cancelling it ends the wait, but
     * work that has started keeps the lock until it ends.
     */
    public <T> CompletableFuture<T> withLockAsync(String key, LockOptions options,
            Function<? super HeldLock, ? extends CompletionStage<T>> work) {
        Objects.requireNonNull(work, "work");
        var call = new Acquire(engine, List.of(Key.of(key)), options.forFunction(), Acquire.Releaser.SCOPE);
        return Scopes.runAsync(call, work);
    }

    /** Calls {@link #once(String, Duration, LockOptions, Work)} with the default options. */
    public <T, E extends Exception> OnceResult<T> once(String key, Duration period, Work<T, E> work)
            throws E, InterruptedException {
        return once(key, period, LockOptions.defaults(), work);
    }

    /**
     * Runs the work on this thread, unless the job with this key has succeeded within the period. Call it on several
     * machines: one runs the work, and the others wait. They skip the job if it succeeds, and otherwise the next one
     * takes over, so the work must be safe to repeat. {@code holdfast jobs} lists the outcome.
     *
     * <p>The default wait is an hour, or three times the sum of the maximum hold and the lease if that is longer, up to
     * 24 hours. In an outage, the call tries for as long again, and at least a minute, to record a success.
     *
     * @param period how long a success is remembered, from 1 s to 24 h. Keep it well below the job's interval
     * @throws InterruptedException also if the work has returned on an interrupted thread, which is no success
     * @throws java.util.concurrent.CompletionException if the work has returned a future that had failed
     * @throws LockLostException if the lock was lost, or was {@link HeldLock#isExpiring expiring} when the work ended
     * @throws LockTimeoutException if other runs kept the key for the whole wait. This is no skip
     * @throws UnknownRunException if the cluster cannot tell whether the job has succeeded
     * @throws NotRecordedException if the work has succeeded, but the job may run again
     * @throws IllegalArgumentException if the options have a limit, a minimum hold or no renewal, or if the result is
     *     one that {@link #withLock(String, LockOptions, Work)} rejects
     */
    public <T, E extends Exception> OnceResult<T> once(String key, Duration period, LockOptions options,
            Work<T, E> work) throws E, InterruptedException {
        Objects.requireNonNull(work, "work");
        HeldLock lock = await(List.of(Key.ofOnce(key)), options.forOnce(period), Acquire.Releaser.SCOPE);
        if (lock == null) {
            return new OnceResult<>(false, null);
        }

        T value = Scopes.runOnce(lock, work);
        return new OnceResult<>(true, value);
    }

    /** Makes one immediate attempt, and returns the lock unless the key is taken. Any other failure throws. */
    public Optional<HeldLock> tryLock(String key) throws InterruptedException {
        return tryLock(key, LockOptions.noWait());
    }

    /** Returns the lock, unless the key stays taken for the wait of the options. Any other failure throws. */
    public Optional<HeldLock> tryLock(String key, LockOptions options) throws InterruptedException {
        Calls.checkInterrupt();
        HeldLock lock = contender(key, options, Acquire.Releaser.CALLER).attempt(options.waitNanos());

        try {
            return Optional.ofNullable(lock);
        } catch (OutOfMemoryError e) {
            // The caller will never see the lock, so nothing else would release it.
            if (lock != null) {
                lock.close();
            }
            throw e;
        }
    }

    private Contender<InterruptedException> contender(String key, LockOptions options, Acquire.Releaser releaser) {
        return new Contender<>(engine, Key.of(key), options, releaser, CountDownLatch::await);
    }

    /** Acquires the key with the {@link LockOptions#defaults default options}. */
    public HeldLock lock(String key) throws InterruptedException {
        return lock(key, LockOptions.defaults());
    }

    /**
     * Waits for the key, also through a failover, and returns the lock, which the caller must close.
     *
     * @throws LockTimeoutException if the key stayed taken for the whole wait
     */
    public HeldLock lock(String key, LockOptions options) throws InterruptedException {
        return await(List.of(Key.of(key)), options, Acquire.Releaser.CALLER);
    }

    /** Starts {@link #lock(String)}. */
    public CompletableFuture<HeldLock> lockAsync(String key) {
        return lockAsync(key, LockOptions.defaults());
    }

    /** Starts {@link #lock(String, LockOptions)}. */
    public CompletableFuture<HeldLock> lockAsync(String key, LockOptions options) {
        return future(List.of(Key.of(key)), options);
    }

    /** Acquires several keys as one lock, all or none. Calls that list them in different orders cannot deadlock. */
    public HeldLock lockAll(Collection<String> keys, LockOptions options) throws InterruptedException {
        return await(Key.sorted(keys), options, Acquire.Releaser.CALLER);
    }

    /** Starts {@link #lockAll}. */
    public CompletableFuture<HeldLock> lockAllAsync(Collection<String> keys, LockOptions options) {
        return future(Key.sorted(keys), options);
    }

    private HeldLock await(List<Key> keys, LockOptions options, Acquire.Releaser releaser) throws InterruptedException {
        var call = new Acquire(engine, keys, options, releaser);
        Calls.checkInterrupt();
        return Calls.await(call, CountDownLatch::await, call::deliver);
    }

    private CompletableFuture<HeldLock> future(List<Key> keys, LockOptions options) {
        var call = new Acquire(engine, keys, options, Acquire.Releaser.CALLER);
        return Calls.future(call, call::deliver);
    }

    /** Returns {@link #asLock(String, LockOptions)} with the default options. */
    public Lock asLock(String key) {
        return asLock(key, LockOptions.defaults());
    }

    /**
     * Returns the key as a {@link Lock} that is reentrant per thread, across all views of this client. Its methods
     * decide the wait, and the other options apply.
     *
     * <p>That interface has no fencing token and cannot signal the loss of a lease. A thread learns of a loss only when
     * it locks again or its last unlock throws {@link LockLostException}, after the work has been done.
     */
    public Lock asLock(String key, LockOptions options) {
        return new LockView(engine, Key.of(key), options.validated(), viewEntries);
    }

    /**
     * Waits until it is elected, however long that takes, runs the leader on this thread, releases the key and returns
     * the result. If the lock was expiring or lost by then, the leader's result or exception is discarded and the
     * campaign goes on. It also outlasts outages and TLS failures, which it logs.
     *
     * <p>An interrupt ends the campaign. Once a callback of the lock has run, as with
     * {@code lock.onExpiring(thread::interrupt)}, an interrupt of the leader ends only that term.
     *
     * @throws IllegalArgumentException if the leader returns a stream, an iterator, a cold publisher or its iterable,
     *     or an unfinished future, whose work would run after the release
     */
    public <T, E extends Exception> T campaign(String key, LockOptions options, Leader<T, E> leader)
            throws E, InterruptedException {
        Objects.requireNonNull(leader, "leader");
        return new Campaign<>(contender(key, options, Acquire.Releaser.SCOPE), leader).run();
    }

    /** Lists the holders of a key. */
    public Holders holders(String key) throws InterruptedException {
        return Calls.await(listing(key));
    }

    /** Starts {@link #holders}. */
    public CompletableFuture<Holders> holdersAsync(String key) {
        return Calls.future(listing(key), Function.identity());
    }

    private Job<Holders> listing(String key) {
        return new Listing(engine, Key.of(key), false, 0).reportedAs("holders", List.of(key));
    }

    /** Returns a watch of the key's holders. */
    public Watch watch(String key) {
        return new Watch(engine, Key.of(key));
    }

    /** Restarts the lease of a grant, which another process may have acquired, with the length that it last had. */
    public void renew(String key, long token) throws InterruptedException {
        Calls.await(TokenCall.renew(engine, Key.of(key), token));
    }

    /** Restarts the lease of such a grant with another length. A lease is never shortened. */
    public void renew(String key, long token, Duration lease) throws InterruptedException {
        Calls.await(TokenCall.renew(engine, Key.of(key), token, lease));
    }

    /** Starts {@link #renew(String, long)}. */
    public CompletableFuture<Void> renewAsync(String key, long token) {
        return Calls.future(TokenCall.renew(engine, Key.of(key), token), Function.identity());
    }

    /** Starts {@link #renew(String, long, Duration)}. */
    public CompletableFuture<Void> renewAsync(String key, long token, Duration lease) {
        return Calls.future(TokenCall.renew(engine, Key.of(key), token, lease), Function.identity());
    }

    /**
     * Releases a grant, which another process may have acquired, but keeps its key taken for the delay. A negative
     * delay counts as zero.
     */
    public void release(String key, long token, Duration delay) {
        Calls.awaitUninterruptibly(TokenCall.release(engine, Key.of(key), token, delay));
    }

    /** Starts {@link #release}. */
    public CompletableFuture<Void> releaseAsync(String key, long token, Duration delay) {
        return Calls.future(TokenCall.release(engine, Key.of(key), token, delay), Function.identity());
    }

    /**
     * Ends all calls and marks all locks as lost, which tells their work to stop. It waits about two seconds at most
     * for releases, cancellations and the functions of withLock, withLockAsync, once and campaign, and ends the
     * client's threads. Daemon threads renew the key of a function that takes longer until it ends, and release it.
     *
     * <p>The same applies to a HeldLock or Lock view with {@link LockOptions#withRenewalUntilRelease}. Other locks
     * expire with their leases, because a thread may still be working under them. {@link ClientBuilder#releaseOnClose}
     * releases both kinds instead.
     */
    @Override
    public void close() {
        engine.loop.submit(engine::close);

        // The loop runs on while work keeps a key, and then still needs its workers (renew-after-close).
        boolean stopped = engine.loop.join(Clock.now() + Engine.CLOSE_TIMEOUT + 250 * MILLI);
        if (stopped) {
            engine.workers.awaitEnd();
        }
    }
}
