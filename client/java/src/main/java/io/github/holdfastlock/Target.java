package io.github.holdfastlock;

/**
 * One address of an endpoint, of a voter, or of a leader named in a redirect. It holds the position among the name's
 * sorted addresses, because a search resolves the name again for every connection.
 */
record Target(Endpoint name, int index) {
    /** The generated method is linked on its first call, which would delay the first failover. */
    @Override
    public boolean equals(Object other) {
        return other instanceof Target that && name.equals(that.name) && index == that.index;
    }

    @Override
    public int hashCode() {
        return 31 * name.hashCode() + index;
    }
}
