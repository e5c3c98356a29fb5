package io.github.holdfastlock;

/** The nodes are too old for this client. The request was not executed. */
public final class UnsupportedException extends RefusedException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example for a test double to throw. */
    public UnsupportedException(String message) {
        super(message, Wire.UNSUPPORTED);
    }

    static UnsupportedException nodeTooOld() {
        return new UnsupportedException("the node is too old for this client; upgrade it to release 0.20 or later");
    }
}
