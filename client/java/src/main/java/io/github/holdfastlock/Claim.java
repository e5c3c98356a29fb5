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

    private final Acquire call;
    private final LockOptions options;
    private final Key key;
    private final long began;
    private Orphans orphans;
    private int attempts;
    private long notBefore = PAST;
    private boolean givenUp;
    /** Whether the last attempt has timed out, and the earlier ones are being checked. */
    private boolean confirming;
    // The attempt in progress. It keeps its owner until a node may have executed it, and is never sent after that.
    private long owner;
    private boolean sentBefore;
    private Link.Request request;
    private long waitEnd;
    private boolean cancelSent;
    private int generation;
    private Grant grant;
    private Call renewal;

    Claim(Acquire call, Key key, long began) {
        super(call.engine);
        this.call = call;
        this.key = key;
        this.began = began;
        options = call.options;
        cleanup = true;
    }

    void giveUp() {
        givenUp = true;
        wake();
    }

    @Override
    void advance() {
        if (confirming) {
            confirm();
        } else if (renewal != null) {
            if (renewal.done || givenUp) {
                renewal.cancel();
                accept(renewal.error == null ? renewal.result.sentAt : PAST);
            }
        } else if (request == null) {
            send();
        } else if (request.waiting()) {
            await();
        } else {
            answered(request.reply);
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
        Link leader = engine.sessions.leader();
        // The timeout of an immediate attempt would be taken to mean that the key is held.
        if (now >= call.sendBy && options.waitNanos() > 0 && leader != null && !leader.suspect()) {
            throw sentBefore ? timeout() : new LockTimeoutException("the wait of " + Text.duration(options.waitNanos())
                    + " ended before the request was sent; lengthen it, or use tryLock");
        }
        boolean prompt = now - began < Connector.RECENT_CALL;
        Link link = engine.session(this, call.sendBy, call.sendBy - now > SHORT_WAIT, prompt);
        if (link != null) {
            owner = owner != 0 ? owner : engine.owners.next();
            request = link.send(this, encode(link), !prompt);
            link.flushBy(call.sendBy);
            generation = engine.generation;
            sentBefore = true;
            cancelSent = false;
            await();
        }
    }

    private Frame encode(Link link) {
        long now = Clock.now();
        long left = Math.min(Math.max(call.sendBy - now, 1), options.waitNanos()); // wire-wait
        byte[] value = options.valueBytes();
        boolean extended = options.holderLimit() != 1 || value.length > 0 || longerThanVersion1();
        if (extended) {
            link.requireVersion2("a limit, a shared lock, a value, or a wait or lease over 255 s");
        }
        if (options.atLeastNanos() > 0 && link.peer.oldest() < 2) {
            throw new UnsupportedException("atLeast needs protocol version 2 on every node; upgrade the cluster");
        }
        boolean late = left > 0 && (sentBefore || now - began >= 20 * MILLI); // keep-place
        // A rounds its wait up to seconds, so a fractional wait would time out late.
        if (!extended && !(link.peer.version2() && (late || options.waitNanos() % SECOND != 0))) {
            waitEnd = now + Clock.ceil(left, SECOND) * SECOND;
            return Frame.acquire(owner, key, Clock.ceil(left, SECOND), options.leaseSeconds());
        }
        waitEnd = now + left;
        long queuedMillis = late ? (now - began) / MILLI : 0;
        return Frame.acquireExt(owner, key, options, Clock.ceil(left, MILLI), queuedMillis);
    }

    private boolean longerThanVersion1() {
        return options.waitNanos() > V1_LIMIT || options.leaseSeconds() > Wire.MAX_SECONDS_V1;
    }

    private void await() {
        Link link = request.link();
        if (timedOut(call.deadline)) { // close-session
            link.close(new UnavailableException(link.address + " did not answer an acquire by its deadline"));
            return;
        }
        long cancelAt = options.waitNanos() > V1_LIMIT ? call.sendBy : NEVER; // the server's clock may lag
        if (!cancelSent && (givenUp || timedOut(cancelAt))) {
            cancelSent = true;
            request.cancel();
        }
        sleepUntil(cancelSent ? call.deadline : Math.min(call.deadline, cancelAt));
    }

    private void answered(Reply reply) {
        if (reply == null) {
            addOrphan(waitEnd);
            throw new IndeterminateException("sent but not answered: " + request.link().error.getMessage());
        }

        if (reply instanceof Reply.Granted granted) {
            granted(granted);
        } else if (reply instanceof Reply.Timeout) {
            call.foundTaken = true;
            throw timeout();
        } else if (reply instanceof Reply.Busy busy) {
            throw new BusyException(busy.cause() + "; try again later");
        } else if (reply instanceof Reply.Refused refused) {
            throw refused.toException();
        } else {
            // A redirected acquire was not executed, so it is sent again with the same owner (redirect).
            request = null;
            wake();
        }
    }

    private void granted(Reply.Granted reply) {
        grant = new Grant(key, reply.token(), reply.slot(), generation);
        long now = Clock.now();
        long waited = reply.waitedMillis() * MILLI;
        if (Math.max(now - request.sentAt, waited) > V1_LIMIT && !givenUp) { // long-wait
            renewal = Call.keep(engine, grant, options.leaseSeconds(), call.deadline).started(this::wake);
        } else {
            accept(Math.min(request.sentAt + waited, now));
        }
    }

    private void accept(long leaseStart) {
        grant.leased(leaseStart, options.leaseSeconds());
        if (givenUp || Clock.now() >= Math.min(call.deadline, grant.validUntil) || generation != engine.generation) {
            engine.releases.start(grant, PAST, () -> { });
            if (givenUp) {
                throw engine.interruption();
            }
            addOrphan(Clock.now());
            throw new IndeterminateException("the grant arrived too late and is being released");
        }
        succeed(grant);
    }

    private void addOrphan(long queuedUntil) {
        if (orphans == null) {
            var search = new Orphans(engine, key, options.leaseSeconds() * SECOND, longerThanVersion1());
            search.start(null);
            orphans = search;
        }
        orphans.add(owner, request.link().term, queuedUntil);
    }

    private LockTimeoutException timeout() {
        long wait = options.waitNanos();
        return new LockTimeoutException(wait > 0 ? "not granted within " + Text.duration(wait) : "the key is taken");
    }

    /** Ends the attempt, and decides whether another follows (new-attempt, attempt-timeout). */
    @Override
    void fail(HoldfastException cause) {
        long now = Clock.now();
        boolean expired = now >= call.sendBy;
        engine.stopWaiting(this);
        if (done || orphans == null || givenUp || engine.closing()) {
            super.fail(cause);
        } else if (cause instanceof IndeterminateException) {
            if (!options.retries() || options.waitNanos() == 0 || expired) {
                super.fail(cause);
                return;
            }
            owner = 0;
            request = null;
            renewal = null;
            long pause = Math.min(40 * MILLI << Math.min(attempts++, 4), 500 * MILLI);
            notBefore = Math.min(now + Clock.jitter(pause), call.sendBy);
            wake();
        } else if (cause instanceof LockTimeoutException || expired && cause instanceof UnavailableException) {
            confirming = true;
            orphans.confirmFor(this);
            wake();
        } else {
            super.fail(unconfirmed(cause.getMessage()));
        }
    }

    private void confirm() {
        if (orphans.cleared()) {
            super.fail(timeout());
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
        if (orphans != null) {
            orphans.callEnded();
        }
    }
}
