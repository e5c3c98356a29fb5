package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.SECOND;

import java.util.ArrayList;
import java.util.List;

/** Repeats a request that is safe to repeat after each timeout, until it is answered. */
final class Call extends Job<Session.Request> {
    private static final int ANY_GENERATION = -1;

    /** Whether the request waits for a key, or no caller waits for it. */
    boolean background;
    /** Until then it is treated like a background request, and not repeated (patient-renewal). */
    long toleratesDelayUntil = Clock.PAST;

    private final Encoder encoder;
    private long until;
    private final long timeout;
    private final int generation;
    private final List<Session.Request> sent = new ArrayList<>(1);
    private Session.Request latest;
    private boolean answered;

    /** Encodes the request just before each attempt is written. */
    interface Encoder {
        Frame encode(long owner);
    }

    Call(Engine engine, long until, long timeout, Encoder encoder) {
        this(engine, until, timeout, ANY_GENERATION, encoder);
    }

    private Call(Engine engine, long until, long timeout, int generation, Encoder encoder) {
        super(engine);
        this.until = until;
        this.timeout = timeout;
        this.generation = generation;
        this.encoder = encoder;
    }

    /** Returns how long an attempt to renew a lease may stay unanswered. */
    static long keepTimeout(long leaseSeconds) {
        return Math.min(leaseSeconds * SECOND / 6, SECOND);
    }

    /** Renews a grant, and tries until the given time. */
    static Call keep(Engine engine, Grant grant, long seconds, long until) {
        return new Call(engine, until, keepTimeout(seconds), grant.generation, owner -> {
            if (seconds <= Wire.MAX_SECONDS_V1) {
                return Frame.keep(owner, grant.key, grant.token, seconds);
            }
            return Frame.keepExt(owner, grant.key, grant.token, seconds * 1000);
        });
    }

    /** Releases a grant, but keeps its key taken until a time of Clock.monotonic. It tries for five seconds. */
    static Call release(Engine engine, Grant grant, long takenUntil) {
        long until = Clock.now() + Engine.TRANSPORT_TIMEOUT;
        var call = new Call(engine, until, SECOND, grant.generation, owner -> {
            // Each attempt sends what is left of the delay (delayed-release).
            long delayMillis = Math.ceilDiv(Math.max(takenUntil - Clock.monotonic(), 0), MILLI);
            Outcome outcome = grant.outcome;
            if (outcome != Outcome.UNKNOWN) {
                return Frame.report(owner, grant.key, grant.token, delayMillis, outcome);
            }
            if (delayMillis == 0) {
                return Frame.release(owner, grant.key, grant.token);
            }
            return Frame.releaseAfter(owner, grant.key, grant.token, delayMillis);
        });

        call.cleanup = true;
        return call;
    }

    /** Reports the success of a job under once, and tries until it is answered or cancelled (once-record). */
    static Call success(Hold hold, long succeededAt) {
        Grant grant = hold.grants.getFirst();
        var call = new Call(hold.engine, Clock.NEVER, SECOND, grant.generation, owner -> {
            long now = Clock.now();
            long callMillis = (now - hold.call.began) / MILLI;
            long ageMillis = (now - succeededAt) / MILLI;
            return Frame.success(owner, grant.key, grant.token, hold.options.periodMillis(), callMillis, ageMillis);
        });

        call.cleanup = true;
        return call;
    }

    /** Starts the call and returns it, so that a field never refers to one that has failed to start. */
    Call started(Runnable whenDone) {
        start(whenDone);
        return this;
    }

    @Override
    void advance() {
        // The reply to any attempt will do, including one that has timed out (overdue-renewal).
        for (Session.Request request : sent) {
            if (request.reply != null && !request.redirected()) {
                answered(request);
                return;
            }
        }

        boolean inFleet = engine.connector.finder.spread() > 0;
        if (latest != null && latest.waiting()) {
            if (!timedOut(retryAt())) {
                return;
            }
            if (inFleet) { // a handshake from each client would make a slow leader slower
                latest.session().ping();
            } else {
                latest.session().suspect();
            }
        }

        latest = null;
        send(inFleet);
    }

    private void send(boolean inFleet) {
        boolean toleratesDelay = Clock.now() < toleratesDelayUntil;
        boolean prompt = !background && !toleratesDelay;
        Session session = engine.session(this, until, false, prompt);
        if (session == null) {
            if (toleratesDelay) {
                sleepUntil(toleratesDelayUntil); // to make the search urgent then
            }
            return;
        }

        // In another cluster the same token may be another client's grant (new-cluster).
        if (generation != ANY_GENERATION && generation != engine.generation) {
            throw new NotHeldException("the token belongs to a cluster that has been replaced");
        }

        Frame frame = encoder.encode(engine.requestOwner());
        latest = session.send(this, frame, toleratesDelay || (background && inFleet));
        sent.add(latest);
        sleepUntil(retryAt());
    }

    /** Gives a clean-up its time again, or a shortage would leave a key taken for its whole lease. */
    @Override
    void recovered() {
        if (cleanup) {
            until = Math.max(until, Clock.now() + Engine.TRANSPORT_TIMEOUT);
        }
    }

    private long retryAt() {
        return Math.min(Math.max(latest.sentAt + timeout, toleratesDelayUntil), until);
    }

    /** Reports whether it has ended in a way that another attempt would not change. */
    boolean settled() {
        return done && (answered || error instanceof NotHeldException);
    }

    private void answered(Session.Request request) {
        answered = true;
        if (request.reply instanceof Reply.Refused refused) {
            throw refused.toException();
        }

        // After a release that may have been executed, "not held" only means that the grant has ended.
        if (request.reply instanceof Reply.NotHeld && !anotherMayHaveReleased(request)) {
            throw new NotHeldException(request.op == Op.SUCCESS
                    ? "the lock and the period had both ended when the leader was reached"
                    : "the token has expired, or was released or broken");
        }
        succeed(request);
    }

    private boolean anotherMayHaveReleased(Session.Request answer) {
        return sent.stream().anyMatch(other -> other != answer && other.op.releases() && !other.redirected());
    }

    /** Reports whether a node can have executed only one of its requests. */
    boolean wasSentOnce() {
        return sent.stream().filter(request -> !request.redirected()).count() == 1;
    }

    private boolean mayHaveChangedGrant() {
        return sent.stream()
                .filter(request -> !request.redirected())
                .anyMatch(request -> request.op.releases() || request.op.renews());
    }

    @Override
    void fail(HoldfastException cause) {
        boolean unknown = cause instanceof UnavailableException && mayHaveChangedGrant();
        super.fail(unknown ? new IndeterminateException("sent but not answered: " + cause.getMessage()) : cause);
    }

    @Override
    void ended() {
        for (Session.Request request : sent) {
            if (request.waiting()) {
                if (request.op == Op.HOLDERS) { // the leader would otherwise keep it until its wait ends
                    request.cancel();
                }
                request.forget();
            }
        }
    }
}
