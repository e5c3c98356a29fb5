package discovery

import (
	"slices"
	"time"
)

// maxHints limits the names that are kept from redirects, besides the endpoints.
const maxHints = 8

// maxMembers is the most voters that a cluster can have.
const maxMembers = 9

// A Target is one address of an endpoint, of a voter, or of a leader named in a redirect. It holds the address's position rather
// than the address, because the name is resolved again for every connection.
type Target struct {
	Name  string // host:port as configured; TLS verifies its host
	Index int    // among the sorted addresses of Name

	// Former marks an address that Name had before DNS said that it does not exist. It may have been reused or retired
	// since, so it is a member address, and is dialed without a lookup. The other targets of Name go on failing.
	Former bool
}

func (t Target) String() string { return t.Name }

// An Address is what is known about a target. Only the Finder changes it.
type Address struct {
	Target
	Endpoint bool   // configured by the user, and never evicted
	Member   bool   // a former address, or one from a leader's list of voters to which only members have redirected
	IP       string // ip:port as of the latest lookup; empty if there was none

	node     uint64 // the process that last answered here; 0 if none has identified itself
	dialing  bool
	moved    bool          // see Finder.SetMoved
	failures int           // since a leader last served a call
	retryAt  time.Duration // the end of the backoff
	mostIPs  int           // at index 0: the most addresses that the name has had
}

// leadsTo reports whether s is a session with the node that last answered at a.
func (a *Address) leadsTo(s Session) bool { return s.Node == a.node }

// sparedUntil returns until when a handshake with a would bring nothing that the open sessions will not. If a silent
// node is merely slow, a new connection from each of its clients would make it slower.
func (a *Address) sparedUntil(sessions []Session) (until time.Duration) {
	for _, s := range sessions {
		if !a.leadsTo(s) {
			continue
		}
		if !s.Silent {
			return Never
		}
		until = max(until, s.SilentSince+max(Interval, spareRoundTrips*s.RoundTrip))
	}
	return until
}

// addressBook lists the endpoints, the leaders that nodes have named, and the other voters.
type addressBook []*Address

func (b addressBook) find(t Target) *Address {
	for _, a := range b {
		if a.Target == t {
			return a
		}
	}
	return nil
}

// isMember reports whether t is a member address. A session at a former address can outlast its entry.
func (b addressBook) isMember(t Target) bool {
	a := b.find(t)
	return t.Former || (a != nil && a.Member)
}

// addHint adds a name from a redirect. If the book is full, it replaces the hint that has failed most often.
func (b *addressBook) addHint(name string) {
	known := b.find(Target{Name: name})
	if known != nil && !known.Member {
		return
	}
	var worst *Address
	hints := 0
	for _, a := range *b {
		if a.Endpoint || a.Member || a.Index > 0 {
			continue
		}
		hints++
		if !a.dialing && (worst == nil || a.failures > worst.failures) {
			worst = a
		}
	}
	if hints >= maxHints {
		if worst == nil {
			return
		}
		b.truncate(worst.Name, 0)
	}
	if known == nil {
		*b = append(*b, &Address{Target: Target{Name: name}})
	}
	for _, a := range *b {
		if a.Name == name && !a.Former {
			a.Member = false
		}
	}
}

// setMembers replaces the addresses that are known only as those of voters.
func (b *addressBook) setMembers(names []string) {
	for _, a := range slices.Clone(*b) {
		if a.Member && !a.Former && !slices.Contains(names, a.Name) {
			b.truncate(a.Name, 0)
		}
	}
	for _, name := range names[:min(len(names), maxMembers)] {
		if b.find(Target{Name: name}) == nil {
			*b = append(*b, &Address{Target: Target{Name: name}, Member: true})
		}
	}
}

// addMember adds an unknown name as that of a voter, unless there are maxMembers such names already.
func (b *addressBook) addMember(name string) {
	members := 0
	for _, a := range *b {
		if a.Member && !a.Former && a.Index == 0 {
			members++
		}
	}

	if members < maxMembers && b.find(Target{Name: name}) == nil {
		*b = append(*b, &Address{Target: Target{Name: name}, Member: true})
	}
}

// truncate keeps the first n addresses of a name, and none of its former addresses.
func (b *addressBook) truncate(name string, n int) {
	*b = slices.DeleteFunc(*b, func(a *Address) bool { return a.Name == name && (a.Index >= n || a.Former) })
}

// setIPs gives a known name one address for each IP, and reports whether it has more than before.
func (b *addressBook) setIPs(name string, ips []string) (grown bool) {
	first := b.find(Target{Name: name})
	if first == nil || len(ips) == 0 {
		return false
	}
	first.mostIPs = max(first.mostIPs, len(ips))

	// An IP keeps its node when it moves to another position, or turns up under another name.
	nodes := b.nodesByIP()
	b.truncate(name, len(ips))
	for i, ip := range ips {
		a := b.find(Target{Name: name, Index: i})
		if a == nil {
			a = &Address{Target: Target{Name: name, Index: i}, Endpoint: first.Endpoint, Member: first.Member}
			*b = append(*b, a)
			grown = true
		}
		if a.IP != ip {
			a.IP = ip
			a.node = nodes[ip]
		}
	}
	return grown
}

// setFormerIPs gives a known name one former address for each IP. Those that it has already keep their backoff.
func (b *addressBook) setFormerIPs(name string, ips []string) {
	if b.find(Target{Name: name}) == nil {
		return
	}

	nodes := b.nodesByIP()
	*b = slices.DeleteFunc(*b, func(a *Address) bool {
		return a.Name == name && a.Former && slices.Index(ips, a.IP) != a.Index
	})
	for i, ip := range ips {
		t := Target{Name: name, Index: i, Former: true}
		if b.find(t) == nil {
			*b = append(*b, &Address{Target: t, Member: true, IP: ip, node: nodes[ip]})
		}
	}
}

// nodesByIP returns the node that last answered at each IP.
func (b addressBook) nodesByIP() map[string]uint64 {
	nodes := make(map[string]uint64)
	for _, a := range b {
		if a.node != 0 {
			nodes[a.IP] = a.node
		}
	}
	return nodes
}

// hasShrunk reports whether the name whose first address is given has fewer addresses than it once had.
func (b addressBook) hasShrunk(first *Address) bool {
	return first.mostIPs > 1 && b.find(Target{Name: first.Name, Index: first.mostIPs - 1}) == nil
}

// isOnlyWayIn reports whether a is an endpoint, and any other endpoint has led to the same node.
func (b addressBook) isOnlyWayIn(a *Address) bool {
	for _, other := range b {
		sameNode := a.node != 0 && other.node == a.node
		if other.Endpoint && other != a && !sameNode {
			return false
		}
	}
	return a.Endpoint
}
