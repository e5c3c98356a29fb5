package io.github.holdfastlock;

/**
 * The nodes are too old for this client, or a leader of release 0.18 refuses a feature because it has not heard from
 * every member. The request was not executed.
 */
public final class UnsupportedException extends RefusedException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example for a test double to throw. */
    public UnsupportedException(String message) {
        super(message, Wire.UNSUPPORTED);
    }

    static UnsupportedException nodeTooOld() {
        return new UnsupportedException("the node is too old for this client; upgrade it to release 0.18 or later");
    }
}
