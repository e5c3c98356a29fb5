package io.github.holdfastlock;

/**
 * The key stayed taken for the whole wait, and the caller does not hold the lock. After a retry, a grant to an earlier
 * attempt that still waits for a disk can keep the key taken for a lease.
 */
public final class LockTimeoutException extends HoldfastException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example for a test double to throw. */
    public LockTimeoutException(String message) {
        super(message);
    }
}
