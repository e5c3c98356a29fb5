package client

// Cluster identity. Addresses get reused, so the node at an address may belong to another cluster, which
// would grant a key that is held in the right one. The checks are in three places:
//
//   - expectation.check, in the handshake: the node has the configured name and, at an address learned from
//     a redirect, the identity of the node that redirected.
//   - verifier.admit, before a session starts: a cluster ID that is new to the client is accepted only if the
//     endpoints agree on it.
//   - session.encode: a token is sent only to the cluster that issued it (see generation).

import (
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/discovery"
)

// agreementTimeout is how long a client's first session is delayed for endpoints that have not presented
// their identity yet. It is short because every Open pays it while an endpoint is unresponsive.
const agreementTimeout = 200 * time.Millisecond

// ErrWrongCluster accompanies [ErrUnavailable] when a node belongs to another cluster than expected: it does
// not have the name given to [WithClusterName], a redirect led to it from a node of another cluster, or the
// endpoints disagree. No request was sent to it. It also accompanies [ErrNotHeld] and [ErrLost] for a lock
// whose cluster has been replaced by one of another name.
var ErrWrongCluster = errors.New("wrong cluster")

func wrongCluster(format string, args ...any) error {
	return explained{ErrWrongCluster, fmt.Sprintf(format, args...)}
}

func isWrongCluster(err error) bool { return errors.Is(err, ErrWrongCluster) }

// ClusterInfo identifies a cluster.
type ClusterInfo struct {
	Name string // chosen by the operator
	ID   string // generated when the cluster was bootstrapped or recovered, in hexadecimal
}

// identity is what a node presents in its welcome.
type identity struct {
	name string
	id   [16]byte // zero while the node has not joined a cluster
}

func (i identity) hasID() bool { return i.id != [16]byte{} }

func (i identity) String() string {
	if !i.hasID() {
		return fmt.Sprintf("cluster %q", i.name)
	}
	return fmt.Sprintf("cluster %q (ID %x)", i.name, i.id)
}

// A generation numbers the clusters to which a client has been connected. It starts at 1 and increases when
// a cluster of another name replaces the one at the endpoints. A token means nothing to any other generation.
type generation uint16

// A referral is what the latest redirect to an address says about the node there.
type referral struct {
	from    string   // the address that redirected; empty if none has
	cluster identity // of the node that redirected
}

// A verifier decides which nodes belong to the client's cluster. Guarded by Client.mu.
type verifier struct {
	cfg     *config
	addrs   addrTable
	cluster identity // the latest admitted identity; zero before the first leader
	leader  identity // of the latest session with a leader; its name differs if the cluster has been renamed
}

// An expectation is what a node must present before the client sends it anything of value.
type expectation struct {
	referral
	name string // see WithClusterName
}

// expectationFor returns the expectation for the node at t.
func (v *verifier) expectationFor(t target) expectation {
	e := expectation{name: v.cfg.clusterName}
	if t.Former { // even of an endpoint: the address may have been reused
		e.referral = referral{from: t.Name, cluster: v.cluster}
		return e
	}

	a := v.addrs[target{Name: t.Name}]
	if a != nil && a.Endpoint { // it may present any ID; verifier.admit compares it with the other endpoints
		return e
	}
	if a != nil {
		e.referral = a.referral
	}
	if !e.cluster.hasID() && v.cluster.hasID() {
		e.cluster = v.cluster
	}
	return e
}

// restricts reports whether check can reject a node.
func (e expectation) restricts() bool { return e.name != "" || e.from != "" || e.cluster.hasID() }

var errNotJoined = errors.New("the node has not joined a cluster yet")

// check returns an error unless a node that presents peer meets the expectation.
func (e expectation) check(peer identity) error {
	// A node that redirects before it has joined a cluster has no ID, so its target is compared by name.
	otherID := e.cluster.hasID() && peer.id != e.cluster.id
	otherName := e.from != "" && !e.cluster.hasID() && peer.name != e.cluster.name
	switch {
	case e.cluster.hasID() && !peer.hasID() && peer.name == e.cluster.name:
		return errNotJoined
	case otherID, otherName:
		return wrongCluster("the node belongs to %s, but %s of %s redirected there; "+
			"set --advertise-client-addr on each node to an address that leads to that node from here", peer, e.from, e.cluster)
	case e.name != "" && peer.name != e.name:
		return wrongCluster("the node belongs to %s, not to cluster %q; check the endpoints and the cluster name", peer, e.name)
	}
	return nil
}

// A presentedIdentity is the identity that an endpoint has presented in consecutive handshakes of this search.
type presentedIdentity struct {
	identity
	first, last time.Duration
}

// record notes the result of a handshake. peer is zero if it failed.
func (s *presentedIdentity) record(peer identity, now time.Duration) {
	if peer.id != s.id {
		s.first = now
	}
	s.identity = peer
	s.last = now
}

// conflict returns the error for two addresses that belong to different clusters. It sorts them, so that the text does
// not depend on which answered first.
func conflict(t target, a identity, u target, b identity) error {
	if u.Name < t.Name {
		t, a, u, b = u, b, t, a
	}
	return wrongCluster("%s belongs to %s, but %s belongs to %s; list the nodes of one cluster only", t, a, u, b)
}

// isNew reports whether peer has another ID than the latest admitted one.
func (v *verifier) isNew(peer identity) bool { return peer.hasID() && peer.id != v.cluster.id }

// replaces reports whether peer would take the place of an admitted cluster.
func (v *verifier) replaces(peer identity) bool { return v.cluster.hasID() && v.isNew(peer) }

// agreementTime returns how long the other endpoints get to present their identity before peer is admitted.
func (v *verifier) agreementTime(peer identity) time.Duration {
	switch {
	case v.replaces(peer): // that may end all locks, so every endpoint gets a full attempt
		return discovery.Interval + v.cfg.dialTimeout
	case v.isNew(peer):
		return agreementTimeout
	}
	return 0
}

// admit decides whether the leader at t may get a session, and adopts its identity if so.
func (v *verifier) admit(t target, peer identity) error {
	if !v.isNew(peer) {
		v.leader = peer
		return nil
	}

	// No endpoint may contradict a new ID. Unless it is the client's first, one of them must also present it.
	confirmed := !v.cluster.hasID()
	for u, a := range v.addrs {
		if a.seen.hasID() && a.seen.id != peer.id {
			return conflict(t, peer, u, a.seen.identity)
		}
		confirmed = confirmed || a.seen.hasID()
	}
	if !confirmed {
		return wrongCluster("the node belongs to %s, but the endpoints last belonged to %s", peer, v.cluster)
	}

	v.cluster = peer
	v.leader = peer
	return nil
}
