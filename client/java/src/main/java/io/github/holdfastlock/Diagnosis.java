package io.github.holdfastlock;

import java.util.Collection;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Explains why a search has found no leader, and says whether waiting can help. */
final class Diagnosis {
    private final Collection<Dialer> dialers;

    Diagnosis(Collection<Dialer> dialers) {
        this.dialers = dialers;
    }

    static UnavailableException notLeader(Session session) {
        return new UnavailableException(
                session.moved.isEmpty() ? "knows no leader" : "not the leader, which is " + Text.quote(session.moved));
    }

    /** Members need not be reachable from here, so their failures neither cause an error nor hide one. */
    private Stream<Dialer> withoutMembers() {
        return dialers.stream().filter(dialer -> !dialer.address.member);
    }

    /** Returns the error for a call that has got no session. */
    HoldfastException whyNoLeader() {
        List<Dialer> failed = withoutMembers().filter(dialer -> dialer.error != null).toList();
        String detail = describe(failed);

        if (failed.stream().anyMatch(dialer -> dialer.error instanceof WrongClusterException)) {
            return new WrongClusterException(detail);
        }
        for (Dialer dialer : failed) {
            if (dialer.error instanceof RefusedException refusal && misconfigured()) {
                boolean tooOld = refusal instanceof UnsupportedException;
                return tooOld ? new UnsupportedException(detail) : new RefusedException(detail, refusal.code());
            }
        }
        return new UnavailableException("no leader reachable: " + detail);
    }

    private String describe(List<Dialer> failed) {
        if (failed.isEmpty()) {
            return "no answer from " + withoutMembers().map(dialer -> dialer.name).distinct().toList();
        }

        return failed.stream()
                .map(dialer -> dialer.name + ": " + dialer.error.getMessage())
                .distinct()
                .collect(Collectors.joining("; "));
    }

    /**
     * Reports whether every name has failed in a way that waiting does not cure. Some of a name's addresses may accept
     * no connection, as the IPv6 address of localhost often does not.
     */
    boolean misconfigured() {
        List<Endpoint> rejected = withoutMembers().filter(Dialer::rejected).map(dialer -> dialer.name).toList();
        return withoutMembers()
                .allMatch(dialer -> rejected.contains(dialer.name) && (dialer.rejected() || dialer.unreachable));
    }

    /** Reports whether a node seems to have more handshakes than it can serve, or this JVM too little CPU. */
    boolean suggestsOverload() {
        return withoutMembers().anyMatch(dialer -> dialer.overloaded || dialer.inFirstHandshake());
    }
}
