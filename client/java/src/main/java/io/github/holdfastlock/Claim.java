package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

/** The attempts to acquire one key. If the caller gives up, it goes on until no grant can be left behind. */
final class Claim extends Job<Grant> {
    private static final long V1_LIMIT = Wire.MAX_SECONDS_V1 * SECOND;
    /** The ping of an idle session could use up such a wait, and could not become overdue within it. */
    private static final long SHORT_WAIT = 100 * MILLI;
    /** A shorter delay before sending is no reason for a frame in milliseconds. */
    private static final long NEGLIGIBLE = 20 * MILLI;
    // The limit of the pause before a new attempt doubles from the first to the last.
    private static final long FIRST_PAUSE = 40 * MILLI;
    private static final long LAST_PAUSE = 500 * MILLI;

    /** Null unless it has ended without a grant, because the job has a recorded success. */
    Skip skip;

    private final Acquire call;
    private final LockOptions options;
    private final Key key;
    private final long began;
    /** That of the options, or 0 for the attempt that {@link #withoutWait} makes. */
    private final long wait;
    /** No attempt is sent after this time. */
    private final long sendUntil;
    /** The first lease, which may exceed that of the options to cover the minimum hold. */
    private final long leaseSeconds;
    /** Null unless the grants of the program's wrappers have yet to be checked, which the listing does. */
    private Enclosing enclosing;
    private Call listing;
    /** Null until an attempt has been indeterminate. */
    private Orphans orphans;
    private int attempts;
    private long notBefore = PAST;
    private boolean givenUp;
    /** How the wait has ended, while the earlier attempts are being checked. */
    private HoldfastException confirming;

    // The attempt in progress. It keeps its owner until a node may have executed it, and is never sent after that.
    private long owner;
    private boolean sentBefore;
    private Session.Request request;
    /** When the wait that was sent ends. */
    private long waitEnd;
    private boolean cancelSent;
    private int generation;
    private Grant grant;
    /** Establishes the lease of a grant that came after a long wait. */
    private Call renewal;

    Claim(Acquire call, Key key, long began, long leaseSeconds) {
        this(call, key, began, leaseSeconds, call.options.waitNanos());
    }

    private Claim(Acquire call, Key key, long began, long leaseSeconds, long wait) {
        super(call.engine);
        this.call = call;
        this.key = key;
        this.began = began;
        this.leaseSeconds = leaseSeconds;
        this.wait = wait;
        sendUntil = wait > 0 ? call.sendUntil : call.deadline;
        options = call.options;
        cleanup = true;
        enclosing = Enclosing.of(key);
    }

    /** Reports whether it has failed because no leader had taken its request when the wait ended. */
    boolean missedWait() {
        return error instanceof UnavailableException && wait > 0 && Clock.now() >= sendUntil;
    }

    /** Returns a claim for the same key that makes one attempt, as with a wait of 0, by the call's deadline. */
    Claim withoutWait() {
        return new Claim(call, key, began, leaseSeconds, 0);
    }

    void giveUp() {
        givenUp = true;
        wake();
    }

    @Override
    void advance() {
        if (confirming != null) {
            confirm();
        } else if (enclosing != null && !givenUp) {
            checkEnclosing();
        } else if (renewal != null) {
            awaitRenewal();
        } else if (request == null) {
            send();
        } else if (request.waiting()) {
            await();
        } else {
            answered(request.reply);
        }
    }

    private void checkEnclosing() {
        if (listing == null) {
            listing = enclosing.listing(engine, sendUntil).started(this::wake);
        }
        if (!listing.done) {
            return;
        }

        // Without a page, the acquire reports its own outcome.
        if (listing.error == null && listing.result.reply instanceof Reply.Page page) {
            enclosing.requireRoom(page, options.holderLimit());
        }
        enclosing = null;
        wake();
    }

    private void awaitRenewal() {
        if (renewal.done || givenUp) {
            renewal.cancel();
            // Without a renewal the lease is unknown, so the grant counts as expired and is released.
            long leaseStart = renewal.error == null ? renewal.result.sentAt : PAST;
            accept(leaseStart);
        }
    }

    private void send() {
        long now = Clock.now();
        if (givenUp) {
            throw engine.interruption();
        }
        if (now < notBefore) {
            sleepUntil(notBefore);
            return;
        }

        // An attempt without a responsive leader fails when it asks for a session, with the reason for that.
        Session leader = engine.sessions.leader();
        boolean waitEnded = wait > 0 && now >= sendUntil;
        if (waitEnded && leader != null && !leader.suspected()) {
            call.missedLeader = true;
            throw unsent();
        }

        boolean prompt = now - began < Connector.RECENT_CALL;
        boolean pingFirst = sendUntil - now > SHORT_WAIT;
        Session session = engine.session(this, sendUntil, pingFirst, prompt);
        if (session == null) {
            return;
        }

        // An owner that was drawn while the call waited would be part of a memory image taken meanwhile (owners).
        if (owner == 0) {
            owner = engine.owners.next();
        }
        request = session.send(this, encode(), !prompt);
        session.flushBy(sendUntil);

        generation = engine.generation;
        sentBefore = true;
        cancelSent = false;
        await();
    }

    private Frame encode() {
        long now = Clock.now();
        // Send only the rest of the wait. It stays above 0 unless the caller's wait is 0 (wire-wait, wait-zero).
        long left = Math.min(Math.max(sendUntil - now, 1), wait);

        if (options.isJob()) { // once-request, listed-job
            waitEnd = now + left;
            return Frame.run(owner, key, options, leaseSeconds, Math.ceilDiv(left, MILLI), (now - began) / MILLI);
        }

        // A plain acquire cannot ask for an earlier place (keep-place). It also rounds its wait up to seconds, so a
        // fractional wait would time out late. Whole seconds leave a fraction too, once earlier keys have used a part.
        long waitSeconds = Math.ceilDiv(left, SECOND);
        boolean late = left > 0 && (sentBefore || now - began >= NEGLIGIBLE);
        boolean fractional = wait % SECOND != 0 || waitSeconds * SECOND - left >= NEGLIGIBLE;
        boolean needsFields = options.holderLimit() != 1 || options.valueBytes().length > 0 || longerThanVersion1();
        if (!late && !fractional && !needsFields) {
            waitEnd = now + waitSeconds * SECOND;
            return Frame.acquire(owner, key, waitSeconds, leaseSeconds);
        }

        waitEnd = now + left;
        long queuedMillis = late ? (now - began) / MILLI : 0;
        return Frame.acquireExt(owner, key, options, leaseSeconds, Math.ceilDiv(left, MILLI), queuedMillis);
    }

    private boolean longerThanVersion1() {
        return wait > V1_LIMIT || leaseSeconds > Wire.MAX_SECONDS_V1;
    }

    private void await() {
        Session session = request.session();
        if (timedOut(call.deadline)) {
            // Only a reset keeps the request from arriving later (close-session).
            session.close(new UnavailableException(session.address + " did not answer an acquire by its deadline"));
            return;
        }

        long cancelAt = wait > V1_LIMIT ? sendUntil : NEVER; // the server's clock may lag
        if (!cancelSent && (givenUp || timedOut(cancelAt))) {
            cancelSent = true;
            request.cancel();
        }
        sleepUntil(cancelSent ? call.deadline : Math.min(call.deadline, cancelAt));
    }

    private void answered(Reply reply) {
        if (reply == null) { // the session has ended, and the acquire may have been executed (no-resend)
            addOrphan(waitEnd);
            throw new IndeterminateException("sent but not answered: " + request.session().error.getMessage());
        }

        if (reply instanceof Reply.Granted granted) {
            granted(granted);
        } else if (reply instanceof Reply.Completed completed) {
            skip = new Skip(completed, Clock.now());
            succeed(null);
        } else if (reply instanceof Reply.Refused refused && refused.code() == Wire.UNKNOWN_RUN) {
            // Like a skip, this answers the call, whatever has become of its earlier attempts (once-skip).
            super.fail(new UnknownRunException("the job was not started: " + Text.quote(refused.reason())
                    + "; check whether it is complete, and run it again if not"));
        } else if (reply instanceof Reply.Timeout) {
            throw timeout();
        } else if (reply instanceof Reply.Busy busy) {
            throw new BusyException(busy.cause() + "; try again later");
        } else if (reply instanceof Reply.Refused refused) {
            throw refusal(refused);
        } else {
            // A redirected acquire was not executed, so it is sent again with the same owner (redirect).
            request = null;
            wake();
        }
    }

    private RefusedException refusal(Reply.Refused reply) {
        RefusedException refused = reply.toException();
        boolean concernsMinimum = reply.code() == Wire.BAD_LEASE && leaseSeconds > options.leaseSeconds();
        return concernsMinimum ? new RefusedException("atLeast: " + refused.getMessage(), reply.code()) : refused;
    }

    private void granted(Reply.Granted reply) {
        grant = new Grant(key, reply.token(), reply.slot(), generation);
        grant.outcome = Outcome.ofUnused(options);
        long now = Clock.now();
        long waited = reply.waitedMillis() * MILLI;

        // Two clocks can drift apart by seconds in a long wait, so a renewal then establishes the lease (long-wait).
        boolean longWait = Math.max(now - request.sentAt, waited) > V1_LIMIT;
        if (longWait && !givenUp) {
            renewal = Call.keep(engine, grant, leaseSeconds, call.deadline).started(this::wake);
        } else {
            accept(Math.min(request.sentAt + waited, now));
        }
    }

    /** Succeeds with the grant, or releases it if the caller cannot use it (late-grant). */
    private void accept(long leaseStart) {
        grant.leased(leaseStart, leaseSeconds);
        boolean inTime = Clock.now() < Math.min(call.deadline, grant.validUntil);
        boolean sameCluster = generation == engine.generation;
        if (inTime && sameCluster && !givenUp) {
            succeed(grant);
            return;
        }

        engine.releases.start(grant, PAST, () -> { });
        if (givenUp) {
            throw engine.interruption();
        }
        addOrphan(Clock.now());
        throw new IndeterminateException("the grant arrived too late and is being released");
    }

    private void addOrphan(long queuedUntil) {
        if (orphans == null) {
            Outcome unused = Outcome.ofUnused(options);
            var search = new Orphans(engine, key, leaseSeconds * SECOND, longerThanVersion1(), unused);
            search.start(null);
            orphans = search;
        }
        orphans.add(owner, request.session().term, queuedUntil);
    }

    private LockTimeoutException timeout() {
        long total = options.waitNanos();
        return new LockTimeoutException(total > 0 ? "not granted within " + Text.duration(total) : "the key is taken");
    }

    /** This is no timeout, which callers take to mean that the key is held (timeout-means-taken). */
    private UnavailableException unsent() {
        String when = sentBefore ? "during a leader change" : "before the request was sent";
        return new UnavailableException("the wait of " + Text.duration(wait) + " ended " + when
                + "; lengthen it, or use tryLock");
    }

    /** Ends the attempt, and decides whether another follows (new-attempt, attempt-timeout). */
    @Override
    void fail(HoldfastException cause) {
        long now = Clock.now();
        boolean expired = now >= sendUntil;
        engine.stopWaiting(this);

        boolean definite = orphans == null;
        boolean unwanted = done || givenUp || engine.closing();
        if (definite || unwanted) {
            super.fail(cause);
            return;
        }

        boolean mayRetry = options.retries() && wait > 0 && !expired;
        boolean waitEnded = cause instanceof LockTimeoutException || (expired && cause instanceof UnavailableException);
        if (cause instanceof IndeterminateException) {
            if (mayRetry) {
                scheduleNewAttempt(now);
            } else {
                super.fail(cause);
            }
        } else if (waitEnded) {
            // A definite error promises that nothing is held, which has yet to be shown for the earlier attempts.
            confirming = cause;
            orphans.confirmFor(this);
            wake();
        } else {
            super.fail(unconfirmed(cause.getMessage()));
        }
    }

    private void scheduleNewAttempt(long now) {
        owner = 0; // the earlier owner is never sent again
        request = null;
        renewal = null;

        long pause = Math.min(FIRST_PAUSE << Math.min(attempts, 4), LAST_PAUSE);
        attempts++;
        notBefore = Math.min(now + Clock.jitter(pause), sendUntil);
        wake();
    }

    private void confirm() {
        if (orphans.cleared()) {
            call.missedLeader = confirming instanceof UnavailableException;
            super.fail(confirming);
        } else if (givenUp || timedOut(call.deadline)) {
            super.fail(unconfirmed("the wait ended"));
        } else {
            sleepUntil(call.deadline);
        }
    }

    private static IndeterminateException unconfirmed(String outcome) {
        return new IndeterminateException("an earlier attempt may hold the key, and then: " + outcome);
    }

    @Override
    void ended() {
        if (listing != null) {
            listing.cancel();
        }
        if (orphans != null) {
            orphans.callEnded();
        }
    }
}
