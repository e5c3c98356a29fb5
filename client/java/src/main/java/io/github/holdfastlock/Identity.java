package io.github.holdfastlock;

/**
 * The cluster that a node presents in its welcome.
 *
 * @param id hexadecimal, and empty until the node has joined
 * @param oldest 1 if a member of the cluster is known to lack version 2, and otherwise 2 or more
 */
record Identity(String name, String id, int oldest) {
    /** What a node with only version 1 presents. */
    static final Identity NONE = new Identity("", "", 0);

    boolean version2() {
        return oldest > 0;
    }

    boolean hasId() {
        return !id.isEmpty();
    }

    @Override
    public String toString() {
        return "cluster " + Text.quote(name) + (hasId() ? " (ID " + id + ")" : "");
    }
}
