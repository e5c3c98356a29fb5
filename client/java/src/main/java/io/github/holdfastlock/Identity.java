package io.github.holdfastlock;

/**
 * The cluster that a node presents in its welcome.
 *
 * @param id hexadecimal, and empty until the node has joined
 */
record Identity(String name, String id) {
    /** Stands for a node that has presented nothing. */
    static final Identity NONE = new Identity("", "");

    /** Reports whether a node has presented it, even if with an empty name and no ID. */
    boolean presented() {
        return this != NONE;
    }

    boolean hasId() {
        return !id.isEmpty();
    }

    @Override
    public String toString() {
        return "cluster " + Text.quote(name) + (hasId() ? " (ID " + id + ")" : "");
    }
}
