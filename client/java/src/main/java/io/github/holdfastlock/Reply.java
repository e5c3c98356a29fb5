package io.github.holdfastlock;

import java.util.List;
import java.util.Map;

/**
 * A decoded reply, with the fields that the client uses (PROTOCOL.md, section 5). Tasks tell the types apart with
 * instanceof. A pattern switch initializes classes of the JDK when it first runs, which a {@link Shortage} could leave
 * unusable.
 */
sealed interface Reply {
    /** Returns the letter on the wire. Outside the codec it serves only for error messages. */
    char op();

    /** Returns the owner of the request that it answers, or a reserved one if the node has sent it unasked. */
    long owner();

    /** The key is granted. The lease started no sooner than waitedMillis after the acquire was sent. */
    record Granted(char op, long owner, long token, long waitedMillis, int slot) implements Reply { }

    /**
     * The job has a recorded success, which is ageMillis old. A request to run it is not granted, and never will be.
     * callMillis is the time since the call that completed it began, or 0 if the leader does not know that.
     */
    record Completed(char op, long owner, long callMillis, long ageMillis) implements Reply { }

    /** The wait has ended or was cancelled, and the request will never be granted. */
    record Timeout(char op, long owner) implements Reply { }

    /** A limit was reached. The frame does not say which, so its session fills in the cause from the latest notice. */
    record Busy(char op, long owner, String cause) implements Reply { }

    /** A release or a keep was executed, or a secret was accepted. */
    record Done(char op, long owner) implements Reply { }

    /** The token is not an active grant of the key. */
    record NotHeld(char op, long owner) implements Reply { }

    /** Describes a grant, unless the token is 0. The holder is the owner of its acquire. */
    record State(char op, long owner, long token, long holder) implements Reply { }

    /**
     * One page of a key's holders. The following page starts after next, which is 0 on the last. leaseMillis has the
     * lease of each token's acquire or last renewal.
     */
    record Page(char op, long owner, long version, int waiters, long next, List<Holder> holders, List<Long> owners,
            Map<Long, Long> leaseMillis) implements Reply { }

    /** The node has accepted the hello. Its revision says which requests it knows. */
    record Welcome(char op, long owner, Identity peer, int revision) implements Reply { }

    /** The node leads, as far as it knows. */
    record Pong(char op, long owner) implements Reply { }

    /** The node leads, and identifies itself in answer to a probe. */
    record Leader(char op, long owner, Term term) implements Reply { }

    /** Tells a subscribed session which node leads. With {@link Wire#MEMBERS_OWNER}, the address lists the voters. */
    record View(char op, long owner, long epoch, long node, long spreadMillis, boolean isLeader, String address)
            implements Reply { }

    /** The request was not executed here, and never will be. The leader is empty if the node knows none. */
    record Moved(char op, long owner, String leader) implements Reply { }

    /** The request is malformed or not allowed, and was not executed. */
    record Refused(char op, long owner, int code, String reason) implements Reply {
        RefusedException toException() {
            if (code == Wire.BAD_VERSION) { // only a hello is refused with this code (old-node)
                return UnsupportedException.nodeTooOld();
            }

            return new RefusedException("refused with code " + code + ": " + Text.quote(reason), code);
        }
    }
}
