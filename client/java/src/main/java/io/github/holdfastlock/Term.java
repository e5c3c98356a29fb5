package io.github.holdfastlock;

/** A node's process, and the latest epoch in which it has led during the session, or 0. */
record Term(long epoch, long node) {
    static final Term NONE = new Term(0, 0);

    boolean hasLed() {
        return epoch != 0;
    }

    boolean before(long otherEpoch) {
        return Long.compareUnsigned(epoch, otherEpoch) < 0;
    }

    /** The epoch alone would not do: a node can be elected again while a session with it stays open. */
    boolean supersedes(Term old) {
        return old.before(epoch) && node != old.node;
    }
}
