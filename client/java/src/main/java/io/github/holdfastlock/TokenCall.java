package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.SECOND;

import java.time.Duration;
import java.util.List;

/** Renews or releases a grant of which the caller knows only the key and the token. */
abstract class TokenCall extends Job<Void> {
    private final Key key;
    private final long token;
    private Grant grant;
    private Call call;

    private TokenCall(Engine engine, String verb, Key key, long token) {
        super(engine);
        if (token == 0) {
            throw new IllegalArgumentException("0 is not a token; pass the result of HeldLock.token");
        }

        reportedAs(verb, List.of(key.text()));
        this.key = key;
        this.token = token;
    }

    /** Returns the first request, not yet started. */
    abstract Call first(Grant grant);

    /** Returns the request that follows a reply, or null if the call has succeeded. */
    Call after(Grant grant, Reply reply) {
        return null;
    }

    static TokenCall renew(Engine engine, Key key, long token, Duration lease) {
        long seconds = Text.leaseSeconds(lease);
        return new TokenCall(engine, "renew", key, token) {
            @Override
            Call first(Grant grant) {
                return Call.keep(engine, grant, seconds, Clock.now() + Engine.TRANSPORT_TIMEOUT);
            }
        };
    }

    /** Renews for the lease of the grant, which it first looks up among the key's holders (own-lease). */
    static TokenCall renew(Engine engine, Key key, long token) {
        long until = Clock.now() + Engine.TRANSPORT_TIMEOUT;
        return new TokenCall(engine, "renew", key, token) {
            @Override
            Call first(Grant grant) {
                return new Call(engine, until, SECOND, owner -> Frame.holders(owner, key, 0, 0, token - 1));
            }

            @Override
            Call after(Grant grant, Reply reply) {
                if (reply instanceof Reply.Busy busy) {
                    throw new BusyException(busy.cause() + "; try again later").during("renew " + key);
                }
                return reply instanceof Reply.Page page ? Call.keep(engine, grant, leaseOn(page, token), until) : null;
            }
        };
    }

    /**
     * Returns the token's lease in seconds. A page may be stale, so the default applies to a token that it does not
     * list, and only the keep can say "not held".
     */
    private static long leaseOn(Reply.Page page, long token) {
        Long millis = page.leaseMillis().get(token);
        return millis == null ? LockOptions.DEFAULT_LEASE_SECONDS : Math.ceilDiv(millis, 1000);
    }

    static TokenCall release(Engine engine, Key key, long token, Duration delay) {
        long takenUntil = Text.delayNanos(delay) + Clock.monotonic();
        TokenCall job = new TokenCall(engine, "release", key, token) {
            @Override
            Call first(Grant grant) {
                loseOwnLock(engine, key, token);
                return Call.release(engine, grant, takenUntil);
            }
        };

        job.cleanup = true;
        return job;
    }

    /** If this client holds the grant, its lock must end before the key can pass to another holder. */
    private static void loseOwnLock(Engine engine, Key key, long token) {
        for (Hold hold : List.copyOf(engine.holds)) {
            boolean hasGrant = hold.grants.stream()
                    .anyMatch(own -> own.token == token && own.key.text().equals(key.text()));
            if (hasGrant) {
                hold.lose("it was released by its token");
            }
        }
    }

    @Override
    void advance() {
        if (call == null) {
            grant = new Grant(key, token, 0, engine.generation);
            call = first(grant).started(this::wake);
        } else if (call.error != null) {
            throw call.error.during(operation + " " + key);
        } else if (call.done) {
            Call next = after(grant, call.result.reply);
            if (next == null) {
                succeed(null);
            } else {
                call = next.started(this::wake);
            }
        }
    }
}
