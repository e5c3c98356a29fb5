package io.github.holdfastlock;

/**
 * One address of an endpoint, of a voter, or of a leader named in a redirect. It holds the position among the name's
 * sorted addresses, because a search resolves the name again for every connection.
 *
 * @param former whether it is an address that the name had before its lookups began to fail (last-known-addresses)
 */
record Target(Endpoint name, int index, boolean former) {
    Target(Endpoint name, int index) {
        this(name, index, false);
    }

    /** The generated method is linked on its first call, which would delay the first failover. */
    @Override
    public boolean equals(Object other) {
        return other instanceof Target that && name.equals(that.name) && index == that.index && former == that.former;
    }

    @Override
    public int hashCode() {
        return 31 * name.hashCode() + 2 * index + (former ? 1 : 0);
    }
}
