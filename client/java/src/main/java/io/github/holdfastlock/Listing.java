package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;

/** Reads all pages of a key's holders (watch). */
final class Listing extends Job<Holders> {
    private static final long WATCH_WAIT = 30 * SECOND;
    private static final int MAX_PASSES = 3;

    private final Key key;
    /** Whether it outlasts outages, and waits for a version other than the known one. */
    private final boolean watching;
    /** The version that the caller has seen, or 0. */
    private final long known;

    private final List<Holder> holders = new ArrayList<>();
    private Call page;
    /** Where the next page starts, or 0 for the first. */
    private long after;
    private long version;
    private int passes;
    private long notBefore = PAST;

    Listing(Engine engine, Key key, boolean watching, long known) {
        super(engine);
        this.key = key;
        this.watching = watching;
        this.known = known;
    }

    @Override
    void advance() {
        if (page != null && page.done) {
            Call finished = page;
            page = null;
            pageEnded(finished);
        }
        if (page != null || done) {
            return;
        }

        if (Clock.now() < notBefore) {
            sleepUntil(notBefore);
        } else {
            request();
        }
    }

    private void pageEnded(Call finished) {
        if (finished.error == null) {
            read(finished.result.reply);
        } else if (watching && finished.error instanceof UnavailableException) {
            engine.workers.log(Level.DEBUG, "watch of " + key + " interrupted: " + finished.error.getMessage());
            notBefore = Clock.now() + Clock.jitter(400 * MILLI);
            after = 0;
        } else {
            throw finished.error;
        }
    }

    private void request() {
        boolean awaitsChange = known != 0 && after == 0; // only the first page waits
        long wait = awaitsChange ? WATCH_WAIT : 0;
        long until = Clock.now() + wait + Engine.TRANSPORT_TIMEOUT;

        var call = new Call(engine, until, wait + 2 * SECOND, owner -> {
            long knownVersion = awaitsChange ? known : 0;
            return Frame.holders(owner, key, wait / MILLI, knownVersion, after);
        });
        call.background = awaitsChange;
        page = call.started(this::wake);
    }

    private void read(Reply reply) {
        if (!(reply instanceof Reply.Page received)) {
            String cause = reply instanceof Reply.Busy busy ? busy.cause() : "";
            throw new BusyException(cause + "; try again later");
        }

        boolean isFirst = after == 0;
        boolean isLast = received.next() == 0;
        if (isFirst) {
            holders.clear();
            version = received.version();
        } else if (!isLast && Long.compareUnsigned(received.next(), after) <= 0) {
            throw new UnavailableException("the server's pages of holders do not advance");
        } else if (received.version() != version) {
            // The holders have changed between two pages. Start again, or in the end report a list without a version.
            version = 0;
            passes++;
            if (passes < MAX_PASSES) {
                after = 0;
                return;
            }
        }

        holders.addAll(received.holders());
        after = received.next();
        boolean isNews = known == 0 || version != known;
        if (isLast && isNews) {
            succeed(new Holders(holders, received.waiters(), version));
        }
    }

    @Override
    void ended() {
        if (page != null) {
            page.cancel();
        }
        if (error != null) {
            error.during("list the holders of " + key);
        }
    }
}
