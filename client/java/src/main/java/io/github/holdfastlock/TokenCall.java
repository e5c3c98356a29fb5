package io.github.holdfastlock;

import java.time.Duration;
import java.util.List;
import java.util.function.Function;

/** Renews or releases a grant of which the caller knows only the key and the token. */
final class TokenCall extends Job<Void> {
    private final Key key;
    private final long token;
    private final Function<Grant, Call> request;
    private Call call;

    private TokenCall(Engine engine, String verb, Key key, long token, Function<Grant, Call> request) {
        super(engine);
        if (token == 0) {
            throw new IllegalArgumentException("0 is not a token; pass the result of HeldLock.token");
        }

        reportedAs(verb, List.of(key.text()));
        this.key = key;
        this.token = token;
        this.request = request;
    }

    static TokenCall renew(Engine engine, Key key, long token, Duration lease) {
        long seconds = Text.leaseSeconds(lease);
        return new TokenCall(engine, "renew", key, token,
                grant -> Call.keep(engine, grant, seconds, Clock.now() + Engine.TRANSPORT_TIMEOUT));
    }

    static TokenCall release(Engine engine, Key key, long token, Duration delay) {
        long takenUntil = Text.nanos("delay", delay, 0) + Clock.monotonic();
        var job = new TokenCall(engine, "release", key, token, grant -> {
            loseOwnLock(engine, key, token);
            return Call.release(engine, grant, takenUntil);
        });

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
            var grant = new Grant(key, token, 0, engine.generation);
            call = request.apply(grant).started(this::wake);
        } else if (call.error != null) {
            throw call.error.during(operation + " " + key);
        } else if (call.done) {
            succeed(null);
        }
    }
}
