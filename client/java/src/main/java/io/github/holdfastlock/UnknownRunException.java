package io.github.holdfastlock;

/** The cluster cannot tell whether the job has already succeeded. The work was not started, and this is no skip. */
public final class UnknownRunException extends HoldfastException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example for a test double to throw. */
    public UnknownRunException(String message) {
        super(message);
    }
}
