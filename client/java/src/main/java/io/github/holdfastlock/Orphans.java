package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.PAST;
import static io.github.holdfastlock.Clock.SECOND;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Looks for grants to the indeterminate attempts of a claim, and releases them (orphans, earlier-attempts). */
final class Orphans extends Job<Void> {
    /** For a request to be committed before its effect is queried. */
    private static final long COMMIT_DELAY = 100 * MILLI;
    /** The pauses between the rounds that follow the end of the call. */
    private static final long[] LAST_PAUSES = {50 * MILLI, 200 * MILLI, SECOND, 3 * SECOND};
    // A long-lived orphan would block its key for long, so its search goes on slowly until well after its wait.
    private static final long LONG_LIVED_PAUSE = 15 * SECOND;
    private static final long LONG_LIVED_MARGIN = 60 * SECOND;

    private final Key key;
    private final long lease;
    /** Whether the wait or the lease is over 255 s. */
    private final boolean longLived;
    /** What the release of an orphan reports. */
    private final Outcome outcome;

    // The attempts.
    private final List<Long> owners = new ArrayList<>();
    /** The attempts that may still be granted, and the leaders that received them. */
    private final Map<Long, Term> queued = new HashMap<>();
    /** No attempt is queued after waitEnd, and none held the key at clearAt. */
    private long waitEnd = PAST;
    private long clearAt = PAST;

    // The latest round: one query for each attempt, and the releases that they have led to.
    private final List<Call> round = new ArrayList<>();
    private long roundAt = PAST;
    /** Whether none of its queries has failed or found a grant. */
    private boolean roundClear;
    private boolean lastRound;

    // The claim.
    private boolean calling = true;
    private int roundsAfterCall;
    private Task confirming;

    Orphans(Engine engine, Key key, long lease, boolean longLived, Outcome outcome) {
        super(engine);
        this.key = key;
        this.lease = lease;
        this.longLived = longLived;
        this.outcome = outcome;
        cleanup = true;
    }

    void add(long owner, Term leader, long queuedUntil) {
        queued.put(owner, leader);
        owners.add(owner);
        waitEnd = Math.max(waitEnd, queuedUntil + COMMIT_DELAY);
        wake();
    }

    /** Wakes the task once the attempts are cleared. */
    void confirmFor(Task task) {
        confirming = task;
        waitEnd = Math.max(waitEnd, Clock.now());
        wake();
    }

    /** Reports whether the leader has shown, after every wait had ended, that no attempt holds the key. */
    boolean cleared() {
        return clearAt >= waitEnd;
    }

    void callEnded() {
        calling = false;
        wake();
    }

    @Override
    void advance() {
        if (!round.stream().allMatch(call -> call.done)) {
            return;
        }

        round.clear();
        if (roundClear) {
            clearAt = roundAt;
        }

        if (confirming != null && cleared()) {
            confirming.wake();
            succeed(null);
        } else if (lastRound) {
            succeed(null);
        } else if (Clock.now() < nextRound()) {
            sleepUntil(nextRound());
        } else {
            startRound();
        }
    }

    private long nextRound() {
        if (calling) {
            long regular = queued.isEmpty() ? NEVER : roundAt + SECOND;
            if (confirming == null) {
                return regular;
            }

            // Only a query that is sent after every wait has ended can confirm a timeout (attempt-timeout).
            long conclusive = Math.max(waitEnd, roundAt + COMMIT_DELAY);
            return Math.min(regular, conclusive);
        }
        if (engine.closing()) {
            return PAST;
        }

        long pause = roundsAfterCall < LAST_PAUSES.length ? LAST_PAUSES[roundsAfterCall] : LONG_LIVED_PAUSE;
        return roundAt + pause;
    }

    private void startRound() {
        roundAt = Clock.now();
        roundClear = false;

        long until = roundAt + Math.max(Engine.TRANSPORT_TIMEOUT, lease);
        for (long holder : owners) {
            var query = new Call(engine, until, SECOND, owner -> Frame.find(owner, key, holder));
            query.cleanup = true;
            query.background = true;
            round.add(query.started(() -> queried(query, holder)));
        }
        roundClear = true; // only now, because a round that a shortage has cut short proves nothing

        if (!calling) {
            roundsAfterCall++;
            boolean mayComeLater = longLived && roundAt < waitEnd + LONG_LIVED_MARGIN;
            boolean exhausted = roundsAfterCall >= LAST_PAUSES.length && !mayComeLater;
            lastRound = engine.closing() || exhausted;
        }
    }

    private void queried(Call query, long holder) {
        wake();
        if (query.error != null) {
            roundClear = false;
            return;
        }

        var state = (Reply.State) query.result.reply;
        boolean grantedToAttempt = state.token() != 0 && state.holder() == holder;
        if (grantedToAttempt) {
            roundClear = false;
            var orphan = new Grant(key, state.token(), 0, engine.generation);
            orphan.outcome = outcome;
            round.add(engine.releases.start(orphan, PAST, this::wake));
        } else if (query.result.sentTo.supersedes(queued.getOrDefault(holder, Term.NONE))) {
            queued.remove(holder); // its queue has ended with its leader
        }
    }
}
