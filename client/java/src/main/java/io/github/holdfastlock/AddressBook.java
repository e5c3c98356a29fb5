package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.PAST;

import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;

/** The endpoints, the leaders that nodes have named, and the other voters. Only the {@link Finder} changes it. */
final class AddressBook {
    /** Limits the names that are kept from redirects, besides the endpoints. */
    private static final int MAX_HINTS = 8;
    /** The most voters that a cluster can have. */
    private static final int MAX_MEMBERS = 9;

    final List<Address> all = new ArrayList<>();

    /** What is known about a target. */
    static final class Address {
        final Target target;
        /** Whether the user has configured it, so that it is never evicted. */
        final boolean endpoint;
        /** Whether it is a former address, or a listed voter's to which only members have redirected. */
        boolean member;
        /** As of the latest successful lookup, or null. */
        InetSocketAddress ip;
        /** The process that last answered here, or 0 if none has identified itself. */
        long node;
        boolean dialing;
        /** See {@link Finder#setMoved}. */
        boolean moved;
        /** Since a leader last served a call. */
        int failures;
        /** The end of the backoff. */
        long retryAt = PAST;
        /** At index 0, the most addresses that the name has had. */
        private int mostIps;

        private Address(Target target, boolean endpoint) {
            this.target = target;
            this.endpoint = endpoint;
        }

        boolean leadsTo(Finder.Session session) {
            return session.node() == node;
        }

        /**
         * Returns until when a handshake would bring nothing that the open sessions will not. If a silent node is
         * merely slow, a new connection from each of its clients would make it slower.
         */
        long sparedUntil(List<Finder.Session> sessions) {
            long until = PAST;
            for (Finder.Session session : sessions) {
                // A former address may be a load balancer's, and the only route to the next leader.
                boolean mayLeadElsewhere = target.former() && session.standsBy();
                if (leadsTo(session) && !mayLeadElsewhere) {
                    until = Math.max(until, session.sparedUntil());
                }
            }
            return until;
        }
    }

    AddressBook(List<Endpoint> endpoints) {
        endpoints.forEach(name -> all.add(new Address(new Target(name, 0), true)));
    }

    /** Returns the address, or null. */
    Address find(Target target) {
        for (Address address : all) {
            if (address.target.equals(target)) {
                return address;
            }
        }
        return null;
    }

    /** Adds a name from a redirect. If the book is full, it replaces the hint that has failed most often. */
    void addHint(Endpoint name) {
        var target = new Target(name, 0);
        Address known = find(target);
        if (known != null && !known.member) {
            return;
        }

        boolean hasRoom = makeRoomForHint();
        if (!hasRoom) {
            return;
        }

        if (known == null) {
            all.add(new Address(target, false));
        }
        for (Address address : all) {
            if (address.target.name().equals(name) && !address.target.former()) {
                address.member = false;
            }
        }
    }

    /** Evicts a hint if the book is full. That fails if all of them are being dialed. */
    private boolean makeRoomForHint() {
        List<Address> hints = all.stream()
                .filter(each -> !each.endpoint && !each.member && each.target.index() == 0)
                .toList();
        if (hints.size() < MAX_HINTS) {
            return true;
        }

        var worst = hints.stream()
                .filter(hint -> !hint.dialing)
                .max(Comparator.comparingInt(hint -> hint.failures));
        worst.ifPresent(hint -> truncate(hint.target.name(), 0));
        return worst.isPresent();
    }

    /** Replaces the addresses that are known only as those of voters. */
    void setMembers(List<Endpoint> names) {
        for (Address address : List.copyOf(all)) {
            boolean wasListed = address.member && !address.target.former();
            if (wasListed && !names.contains(address.target.name())) {
                truncate(address.target.name(), 0);
            }
        }

        for (Endpoint name : names.subList(0, Math.min(names.size(), MAX_MEMBERS))) {
            addMember(name);
        }
    }

    /** Adds a name as a member address, unless it is known or there are as many as a cluster can have. */
    void addMember(Endpoint name) {
        long members = all.stream()
                .filter(each -> each.member && !each.target.former() && each.target.index() == 0)
                .count();

        var target = new Target(name, 0);
        if (members < MAX_MEMBERS && find(target) == null) {
            var address = new Address(target, false);
            address.member = true;
            all.add(address);
        }
    }

    /** Keeps the given number of a name's addresses. */
    void truncate(Endpoint name, int count) {
        all.removeIf(address -> address.target.name().equals(name) && address.target.index() >= count);
    }

    /** Adds a former address for each IP that the name last had, unless it has one. */
    void addFormer(Endpoint name) {
        for (Address address : List.copyOf(all)) {
            var target = new Target(name, address.target.index(), true);
            boolean lastKnown = address.target.name().equals(name) && address.ip != null;
            if (lastKnown && find(target) == null) {
                var former = new Address(target, false);
                former.member = true;
                former.ip = address.ip;
                former.node = address.node;
                all.add(former);
            }
        }
    }

    void removeFormer(Endpoint name) {
        all.removeIf(address -> address.target.former() && address.target.name().equals(name));
    }

    /** Gives a known name one address for each IP, and reports whether any of them has changed. */
    boolean setIps(Endpoint name, List<InetSocketAddress> ips) {
        Address first = find(new Target(name, 0));
        if (first == null) {
            return false;
        }
        first.mostIps = Math.max(first.mostIps, ips.size());

        // An IP keeps its node when it moves to another position, or turns up under another name.
        var nodes = new HashMap<InetSocketAddress, Long>();
        for (Address address : all) {
            if (address.node != 0) {
                nodes.put(address.ip, address.node);
            }
        }

        truncate(name, ips.size());
        boolean changed = false;
        for (int i = 0; i < ips.size(); i++) {
            var target = new Target(name, i);
            Address address = find(target);
            if (address == null) {
                address = new Address(target, first.endpoint);
                address.member = first.member;
                all.add(address);
            }
            if (!ips.get(i).equals(address.ip)) {
                address.ip = ips.get(i);
                address.node = nodes.getOrDefault(address.ip, 0L);
                changed = true;
            }
        }
        return changed;
    }

    /** Reports whether this is the first address of a name that has fewer addresses than it once had. */
    boolean hasShrunk(Address address) {
        return address.mostIps > 1 && find(new Target(address.target.name(), address.mostIps - 1)) == null;
    }

    /** Reports whether the address is an endpoint, and any other endpoint has led to the same node. */
    boolean isOnlyWayIn(Address address) {
        for (Address other : all) {
            boolean sameNode = address.node != 0 && other.node == address.node;
            if (other.endpoint && other != address && !sameNode) {
                return false;
            }
        }
        return address.endpoint;
    }
}
