package client

import (
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/client/internal/discovery"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

type target = discovery.Target

// addr is what an address has answered so far. Guarded by Client.mu.
type addr struct {
	*discovery.Address

	lookedUp bool  // a lookup of its name has finished
	answered bool  // a node has answered a handshake here
	err      error // the latest failure
	refused  int   // consecutive rejections of the secret or the TLS handshake
	stalled  bool  // the latest handshake failed after slowFailure or more, on an open connection

	tried          bool              // a handshake or a probe has finished in this search
	seen           presentedIdentity // endpoints only
	referral       referral          // of all addresses of the name; kept with the first
	uncontradicted [16]byte          // the latest new cluster ID here that DNS has had its time to contradict
}

// addrTable has an entry for each address that discovery knows. See addrTracker.
type addrTable map[target]*addr

// sync adds and removes entries to match known.
func (m addrTable) sync(known []*discovery.Address) {
	maps.DeleteFunc(m, func(_ target, a *addr) bool { return !slices.Contains(known, a.Address) })
	for _, a := range known {
		if m[a.Target] == nil {
			m[a.Target] = &addr{Address: a, lookedUp: a.IP != ""}
		}
	}
}

// beginSearch forgets the answers that count only within one search.
func (m addrTable) beginSearch() {
	for _, a := range m {
		a.tried = false
		a.seen = presentedIdentity{}
		if isRejection(a.err) || isWrongPort(a.err) || isDialError(a.err) {
			a.err = nil
		}
	}
}

// isEndpoint reports whether t is an address of a configured name.
func (m addrTable) isEndpoint(t target) bool { return m[t] != nil && m[t].Endpoint }

// isMember reports whether t is a former address, or known only from a leader's list of voters.
func (m addrTable) isMember(t target) bool { return t.Former || (m[t] != nil && m[t].Member) }

// withoutMembers iterates over the endpoints and the addresses from redirects. The others need not be reachable from
// here, so their failures neither cause an error nor hide one.
func (m addrTable) withoutMembers(yield func(target, *addr) bool) {
	for t, a := range m {
		if !a.Member && !yield(t, a) {
			return
		}
	}
}

// hasUntriedEndpoint reports whether an endpoint has yet to answer or fail in this search.
func (m addrTable) hasUntriedEndpoint() bool {
	for _, a := range m {
		if a.Endpoint && !a.tried {
			return true
		}
	}
	return false
}

// normalizeEndpoints returns every address in the lists as host:port. A custom dialer may have its own syntax for
// hosts and ports, so with one, anything of the form host:port is accepted.
func (c *config) normalizeEndpoints(lists []string) (names []string, err error) {
	for i, list := range lists {
		endpoints := clientconf.SplitEndpoints(list)
		if len(endpoints) == 0 || c.hasCustomSyntax(list) {
			endpoints = []string{list} // do not split it; an empty list then fails below
		}

		for j, endpoint := range endpoints {
			name, err := tcp.NormalizeEndpoint(endpoint, tcp.DefaultClientPort)
			if err != nil {
				if !c.hasCustomSyntax(endpoint) {
					rest := slices.Concat(endpoints[j:], lists[i+1:])
					return nil, redact.AddressError(err, redact.NoPassword, rest...)
				}
				name = endpoint
			}
			names = append(names, name)
		}
	}
	return names, nil
}

// hasCustomSyntax reports whether endpoint may be passed unchanged to a custom dialer.
func (c *config) hasCustomSyntax(endpoint string) bool {
	_, _, err := net.SplitHostPort(endpoint)
	return c.dial != nil && err == nil && !strings.Contains(endpoint, "://")
}

// needsLookup reports whether the client has to resolve name. A custom dialer resolves names itself.
func (c *config) needsLookup(name string) bool { return c.dial == nil && tcp.HasHostname(name) }
