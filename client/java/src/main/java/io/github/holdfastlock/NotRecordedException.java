package io.github.holdfastlock;

/** The work has succeeded, but the cluster has not confirmed that it recorded the success. The job may run again. */
public final class NotRecordedException extends HoldfastException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example for a test double to throw. */
    public NotRecordedException(String message) {
        super(message);
    }
}
