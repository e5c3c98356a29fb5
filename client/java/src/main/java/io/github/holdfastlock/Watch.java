package io.github.holdfastlock;

import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * Follows the holders of a key, through outages and leader changes. It reports state, not events: a holder that comes
 * and goes between two calls is never seen. It holds nothing between calls, so it needs no closing.
 */
public final class Watch {
    private final Engine engine;
    private final Key key;
    private long version;
    /** The latest future. Only its outcome tells whether the caller got the result: a cancellation may overtake it. */
    private CompletableFuture<Holders> latest;

    Watch(Engine engine, Key key) {
        this.engine = engine;
        this.key = key;
    }

    /** Returns the holders: at once on the first call, and then when they differ from the previous result. */
    public Holders next() throws InterruptedException {
        Holders holders = Calls.await(listing());
        markSeen(holders);
        return holders;
    }

    /** Starts {@link #next}. Cancelling the future ends the wait, and loses no change. */
    public synchronized CompletableFuture<Holders> nextAsync() {
        latest = Calls.future(listing(), Function.identity());
        return latest;
    }

    private synchronized Listing listing() {
        Holders delivered = latest == null ? null : latest.exceptionally(_ -> null).getNow(null);
        if (delivered != null) {
            markSeen(delivered);
        }
        return new Listing(engine, key, true, version);
    }

    private synchronized void markSeen(Holders holders) {
        version = holders.version();
        latest = null;
    }
}
