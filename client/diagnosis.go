package client

// This file decides when leader discovery cannot succeed by waiting, and explains its failures.

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const (
	// maxSecretRefusals is how many consecutive times a sole endpoint must reject the secret or the TLS
	// handshake before the client gives up. See unanimousRefusal.
	maxSecretRefusals = 6
	// redirectTimeout is how long every follower must keep naming the same unreachable leader before the
	// client concludes that the leader is alive. Followers name a dead leader too, but for less time.
	redirectTimeout = 3 * time.Second
)

// ErrWrongAddress accompanies [ErrUnavailable] when waiting is unlikely to help: the endpoints are not client
// ports, or the cluster has a leader but redirects to an address at which this client cannot reach it.
var ErrWrongAddress = errors.New("wrong address")

// wrongAddress is an explanation that matches ErrWrongAddress.
type wrongAddress string

func (e wrongAddress) Error() string      { return string(e) }
func (wrongAddress) Is(target error) bool { return target == ErrWrongAddress } //nolint:errorlint // as errors.Is requires

var (
	errNoReplyYet  = errors.New("no reply yet")
	errNoAnswerYet = errors.New("no answer from DNS yet")
	errAwaitsInit  = errors.New(`all initial members are empty: nodes that have had data need their volumes, and no init; only for a new cluster, run "holdfast init" once`)
	errAdminPort   = wrongAddress(fmt.Sprintf("this port speaks HTTP, so it is probably the admin port: use the client port (%d by default)", tcp.DefaultClientPort))
	errPeerPort    = wrongAddress(tcp.PeerPortNotice)
)

// dialError is a failure to resolve a name or to open a connection.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

func isDialError(err error) bool { return errors.As(err, &dialError{}) }

// openFailure is the verdict with which Open would have failed, had WithLazyConnect not deferred the connection.
type openFailure struct{ error }

func (e openFailure) Unwrap() error { return e.error }

// silentLeader is the verdict that nothing answers at the leader's address. An outage of that port looks the same.
type silentLeader struct{ wrongAddress }

// provesWrongSetting reports whether err ends even a campaign or a watch, which keep trying through any outage.
func provesWrongSetting(err error) bool {
	return errors.As(err, &openFailure{}) && !errors.As(err, &silentLeader{})
}

func hasCode(err error, code wire.Code) bool {
	var why *wire.Refusal
	return errors.As(err, &why) && why.Code == code
}

func isBadSecret(err error) bool    { return hasCode(err, wire.CodeBadSecret) }
func isSessionLimit(err error) bool { return hasCode(err, wire.CodeSessionLimit) }

// isRejection reports whether a node and this client are configured in ways that exclude a session.
func isRejection(err error) bool {
	return isBadSecret(err) || isTLSRejection(err) || isWrongCluster(err) || isUnsupported(err)
}

func isWrongPort(err error) bool { return errors.Is(err, ErrWrongAddress) }

func isTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout()
}

// unreachable reports whether a handshake failed without reaching a client port of the cluster.
func unreachable(err error) bool {
	return isDialError(err) || isWrongPort(err) || isTimeout(err) || errors.As(err, new(*tls.CertificateVerificationError))
}

// A diagnosis interprets the failures of a search. Guarded by Client.mu.
type diagnosis struct {
	cfg       *config
	addrs     addrTable
	redirects *redirectRun // the latest of this search
}

// misconfiguration returns the kind and cause of an error if searching on is unlikely to help. Otherwise why is nil.
// knowsCluster means that the client has had a session with a leader that presented its cluster ID.
func (d *diagnosis) misconfiguration(knowsCluster bool) (kind, why error) {
	if tooOld := d.unanimousRefusal(isUnsupported); tooOld != nil {
		return ErrRefused, tooOld
	}

	// Waiting is not safe in a conflict: if the client's own cluster stopped, the other would pass for its rebuild.
	if twoClusters := d.endpointConflict(); twoClusters != nil {
		return ErrUnavailable, twoClusters
	}

	why = cmp.Or(d.unanimousRefusal(isWrongCluster), d.unreachableLeader(), d.tlsRejection())
	if knowsCluster && isWrongCluster(why) {
		return nil, nil // the settings have worked, so the address is stale, as when a pod's IP has been reused
	}
	if why == nil && len(d.rejections(isWrongPort)) > 0 && !d.lostContact() {
		why = wrongAddress(d.whyNoLeader().Error())
	}
	return ErrUnavailable, why
}

// endpointConflict returns an error if two endpoints have presented different IDs at the same time. One after
// the other is no conflict, because the cluster may have been rebuilt in between.
func (d *diagnosis) endpointConflict() error {
	for t, a := range d.addrs.withoutMembers {
		for u, b := range d.addrs.withoutMembers {
			differ := a.seen.hasID() && b.seen.hasID() && a.seen.id != b.seen.id
			overlap := a.seen.first < b.seen.last && b.seen.first < a.seen.last
			if differ && overlap {
				return conflict(t, a.seen.identity, u, b.seen.identity)
			}
		}
	}
	return nil
}

// tlsRejection returns an error if TLS fails with every endpoint. A client that has reached a node before
// keeps trying instead, because the certificates are probably being rotated.
func (d *diagnosis) tlsRejection() error {
	if d.lostContact() {
		return nil
	}
	if why := d.unanimousRefusal(isTLSRejection); why != nil {
		return tlsError{why}
	}
	return nil
}

// awaitsLookup reports whether the first lookup of a name is in flight.
func (d *diagnosis) awaitsLookup() bool {
	for t, a := range d.addrs.withoutMembers {
		if d.cfg.needsLookup(t.Name) && !a.lookedUp {
			return true
		}
	}
	return false
}

// suggestsOverload reports whether a node seems to have more handshakes than it can serve. Only TLS handshakes
// queue, so without TLS a timeout means that the node is frozen.
func (d *diagnosis) suggestsOverload() bool {
	for _, a := range d.addrs.withoutMembers {
		if a.stalled && (!isTimeout(a.err) || d.cfg.tls != nil) {
			return true
		}
	}
	return false
}

// rejections returns the addresses whose latest failure matches, provided that every name has such an address
// and its other addresses accept no connection.
func (d *diagnosis) rejections(match func(error) bool) (matching []*addr) {
	rejected := make(map[string]bool)
	for t, a := range d.addrs.withoutMembers {
		if match(a.err) {
			matching = append(matching, a)
			rejected[t.Name] = true
		} else if !isDialError(a.err) {
			return nil
		}
	}

	for t := range d.addrs.withoutMembers {
		if !rejected[t.Name] {
			return nil
		}
	}
	return matching
}

// unanimousRefusal returns the refusal if the latest failure of every endpoint matches. A sole endpoint must
// refuse maxSecretRefusals times, because it may be a load balancer for several nodes, some of which have not
// reloaded their ACL file or certificates yet.
func (d *diagnosis) unanimousRefusal(match func(error) bool) error {
	all := d.rejections(match)

	names := make(map[string]bool)
	refusals := 0
	for t, a := range d.addrs.withoutMembers {
		names[t.Name] = true
		refusals += a.refused
	}

	mayBeBalancer := len(names) == 1 && refusals < maxSecretRefusals
	if len(all) == 0 || mayBeBalancer {
		return nil
	}
	return terse{all[0].err}
}

// redirectRun is an unbroken series of redirects to one leader address.
type redirectRun struct {
	leader, from       string
	first, last        time.Duration
	selfSince, selfFor time.Duration // of the redirects that came from that address itself
}

// add records a redirect.
func (r *redirectRun) add(leader, from string, now time.Duration) {
	if leader != r.leader {
		*r = redirectRun{leader: leader, first: now}
	}

	r.from = from
	r.last = now
	if from == leader {
		r.selfSince = cmp.Or(r.selfSince, now)
		r.selfFor = now - r.selfSince
	}
}

// lostContact reports whether an address that has answered before no longer does. That suggests an outage
// rather than a mistake in the configuration.
func (d *diagnosis) lostContact() bool {
	for _, a := range d.addrs.withoutMembers {
		if a.answered && !errors.As(a.err, new(*movedError)) {
			return true
		}
	}
	return false
}

// unreachableLeader returns an error if the followers have named one leader for redirectTimeout, and its
// address does not lead there from this client.
func (d *diagnosis) unreachableLeader() error {
	r := d.redirects
	if r.leader == "" || r.last-r.first < redirectTimeout || d.lostContact() {
		return nil
	}

	// Any address that may yet lead to the leader ends the diagnosis.
	var why error
	wrongServer := false // something other than the leader's client port has answered at its address
	for t, a := range d.addrs.withoutMembers {
		moved, _ := errors.AsType[*movedError](a.err)
		switch {
		case a.err == nil:
			return nil // not tried to the end yet, so it may be the leader
		case t.Name != r.leader:
			if a.Endpoint && moved == nil && !unreachable(a.err) {
				return nil // it may lead to the leader, which is at its session limit
			}
		case isWrongCluster(a.err):
			return d.markIfStale(fmt.Errorf("%s: %w", t.Name, a.err))
		case moved != nil && moved.leader == t.Name:
			if r.selfFor < redirectTimeout/2 {
				return nil // a leader names itself too, on a session that it has redirected before
			}
			why = errors.New("from here that address leads to a follower")
			wrongServer = true
		case d.isEndpoint(t, a): // the caller expects it to be reachable, so it is merely down
			return nil
		case isDialError(a.err) || isTimeout(a.err):
			why = cmp.Or(why, a.err)
		case unreachable(a.err):
			why = cmp.Or(why, a.err)
			wrongServer = true
		default: // such as a closed connection, which is how a leader at its session limit responds
			return nil
		}
	}
	if why == nil {
		return nil
	}

	verdict := wrongAddress(fmt.Sprintf("%s redirects to the leader at %s, which this client cannot reach: %v; "+
		"give every node an endpoint that works from here, or set --advertise-client-addr on each node to an address that clients can reach",
		r.from, r.leader, why))
	if wrongServer {
		return verdict
	}
	return silentLeader{verdict}
}

// isEndpoint reports whether t was passed to Open, under its own name or another.
func (d *diagnosis) isEndpoint(t target, a *addr) bool {
	for u, b := range d.addrs.withoutMembers {
		if b.Endpoint && cmp.Or(b.IP, u.Name) == cmp.Or(a.IP, t.Name) {
			return true
		}
	}
	return false
}

// whyNoLeader returns an error that lists the latest failure of each address.
func (d *diagnosis) whyNoLeader() error {
	var all joined
	anyWrongCluster := false
	for t, a := range d.addrs.withoutMembers {
		name := t.Name
		err := cmp.Or(a.err, errNoReplyYet)
		if d.cfg.needsLookup(name) && !a.lookedUp {
			err = errNoAnswerYet
		}
		hasSeveralIPs := d.addrs[target{Name: name, Index: 1}] != nil
		if hasSeveralIPs {
			name += " at " + a.IP
		}
		all = append(all, fmt.Errorf("%s: %w", name, terse{err}))
		anyWrongCluster = anyWrongCluster || isWrongCluster(err)
	}
	slices.SortFunc(all, func(a, b error) int { return cmp.Compare(a.Error(), b.Error()) })

	if anyWrongCluster {
		return d.markIfStale(wrongCluster("%v", all))
	}
	// If all other nodes name a leader, the cluster is up, and the session limit is the whole explanation.
	if i := slices.IndexFunc(all, isSessionLimit); i >= 0 && !slices.ContainsFunc(all, suggestsOutage) {
		return explained{errSessionLimit, all[i].Error()}
	}
	if slices.ContainsFunc(all, awaitsInit) {
		return opaque{append(all, errAwaitsInit)}
	}
	return opaque{all}
}

// awaitsInit reports whether a node has said that no cluster has formed, and that only an operator's init is missing.
func awaitsInit(err error) bool {
	moved, ok := errors.AsType[*movedError](err)
	return ok && moved.awaitsInit
}

// markIfStale makes err match clientconf.ErrStaleEndpoint if one endpoint has presented the expected cluster name, and
// another has failed the handshake with a different one.
func (d *diagnosis) markIfStale(err error) error {
	var confirmed, contradicted bool
	for _, a := range d.addrs.withoutMembers {
		if a.seen.identity != (identity{}) {
			confirmed = confirmed || a.seen.name == d.cfg.clusterName
		} else if a.Endpoint && isWrongCluster(a.err) {
			contradicted = true
		}
	}

	if confirmed && contradicted {
		return explained{errors.Join(err, clientconf.ErrStaleEndpoint), err.Error()}
	}
	return err
}

// suggestsOutage reports whether a node has neither named a leader nor refused the client at a limit.
func suggestsOutage(err error) bool {
	moved, ok := errors.AsType[*movedError](err)
	return !isSessionLimit(err) && (!ok || moved.leader == "")
}

// joined is like errors.Join but formats on one line.
type joined []error

func (j joined) Unwrap() []error { return j }
func (j joined) Error() string {
	texts := make([]string, len(j))
	for i, err := range j {
		texts[i] = err.Error()
	}
	return strings.Join(texts, "; ")
}

// headConn records the first bytes that are read, to identify a server that speaks another protocol.
type headConn struct {
	net.Conn
	head []byte
}

func (h *headConn) Read(b []byte) (int, error) {
	const maxHead = 128
	n, err := h.Conn.Read(b)
	h.head = append(h.head, b[:min(n, maxHead-len(h.head))]...)
	return n, err
}

// explainHandshake returns the reason for a handshake with name that failed with err, given the first bytes
// that the server sent.
func explainHandshake(name string, head []byte, err error) error {
	switch {
	case bytes.HasPrefix(head, []byte("HTTP/")):
		return errAdminPort
	case bytes.Contains(head, []byte(tcp.PeerPortNotice)):
		return errPeerPort
	case errors.As(err, new(*wire.Refusal)), isWrongCluster(err), isUnsupported(err):
		return err
	}

	// A node that rejects the TLS handshake does not say which port this is.
	for port, kind := range map[int]string{tcp.DefaultPeerPort: "peer", tcp.DefaultAdminPort: "admin"} {
		if strings.HasSuffix(name, ":"+strconv.Itoa(port)) {
			return fmt.Errorf("%w (%d is the default %s port; the default client port is %d)", err, port, kind, tcp.DefaultClientPort)
		}
	}
	return err
}
