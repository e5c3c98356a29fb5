package io.github.holdfastlock;

/** The request was rejected and not executed. */
public class RefusedException extends HoldfastException {
    private static final long serialVersionUID = 1;

    private final int code;

    /** Creates the exception, for example for a test double to throw. */
    public RefusedException(String message, int code) {
        super(message);
        this.code = code;
    }

    /** Returns the protocol's refusal code, such as 9 for a request that the access rules forbid, or 0. */
    public int code() {
        return code;
    }
}
