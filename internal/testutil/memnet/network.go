package memnet

import (
	"hash/fnv"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sort"
	"sync"
	"syscall"
	"time"
)

// Any matches every host in the methods that change links.
const Any = "*"

// DefaultLatency is the one-way latency of a link until SetLatency changes it.
const DefaultLatency = 100 * time.Microsecond

// Network is a set of hosts and the links between them. It is safe for concurrent use. Create and use it
// within one synctest bubble. It runs no goroutine between events and needs no cleanup.
//
// A method that changes links applies to packets sent afterwards, also between hosts that do not exist yet.
// The most recent call that matches a link wins.
type Network struct {
	seed uint64

	mu       sync.Mutex // guards the network and all its hosts, listeners and connections
	hosts    map[string]*Host
	byIP     map[netip.Addr]*Host
	links    map[route]*link
	rules    []rule
	inFlight []packet    // by arrival time, then in the order sent
	timer    *time.Timer // of inFlight
	timers   connTimers
}

type route struct{ from, to string }

// link is one direction between two hosts.
type link struct {
	latency time.Duration
	loss    float64
	dials   filter // for new connections only
	maxSize int    // of a payload; 0 = any
	filter  filter
	random  *rand.Rand
}

// filter is what a link does with every packet.
type filter int

const (
	pass filter = iota
	drop
	reject
)

// rule is a change to the links that match its route. It is kept for links that are first used later.
type rule struct {
	route
	change func(*link)
}

func (r rule) apply(to route, l *link) {
	if (r.from == Any || r.from == to.from) && (r.to == Any || r.to == to.to) {
		r.change(l)
	}
}

type packet struct {
	due    time.Time
	arrive func()
}

// New returns a network without hosts. The seed determines which packets are lost.
func New(seed uint64) *Network {
	n := &Network{seed: seed, hosts: map[string]*Host{}, byIP: map[netip.Addr]*Host{}, links: map[route]*link{}}
	n.timers.net = n
	return n
}

// SetLatency sets the time that a packet takes from one host to another.
func (n *Network) SetLatency(from, to string, d time.Duration) {
	n.change(from, to, func(l *link) { l.latency = d })
}

// SetLoss sets the probability that a packet from one host to another is lost.
func (n *Network) SetLoss(from, to string, probability float64) {
	n.change(from, to, func(l *link) { l.loss = probability })
}

// DropLarger silently drops the packets from one host to another that carry more than size bytes, as a path with a
// wrong MTU does.
func (n *Network) DropLarger(from, to string, size int) {
	n.change(from, to, func(l *link) { l.maxSize = size })
}

// Cut silently drops all packets from one host to another.
func (n *Network) Cut(from, to string) { n.change(from, to, func(l *link) { l.filter = drop }) }

// Reject answers all packets from one host to another with a reset, as a firewall can. Dials are refused,
// and a connection breaks when it next sends.
func (n *Network) Reject(from, to string) { n.change(from, to, func(l *link) { l.filter = reject }) }

// RefuseDials refuses new connections from one host to another, as after a stale DNS answer. All others work.
func (n *Network) RefuseDials(from, to string) {
	n.change(from, to, func(l *link) { l.dials = reject })
}

// DropDials silently drops new connections from one host to another, as a stateful firewall does. All others work.
func (n *Network) DropDials(from, to string) {
	n.change(from, to, func(l *link) { l.dials = drop })
}

// Partition cuts both directions between each host of one group and each host of the other.
func (n *Network) Partition(group, other []string) {
	for _, a := range group {
		for _, b := range other {
			n.Cut(a, b)
			n.Cut(b, a)
		}
	}
}

// Isolate cuts both directions between a host and all others.
func (n *Network) Isolate(host string) { n.Partition([]string{host}, []string{Any}) }

// Heal ends all cuts, rejections and loss. Latencies stay.
func (n *Network) Heal() {
	n.change(Any, Any, func(l *link) { l.filter, l.loss, l.maxSize, l.dials = pass, 0, 0, pass })
}

func (n *Network) change(from, to string, change func(*link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := rule{route{from, to}, change}
	n.rules = append(n.rules, r)
	for between, l := range n.links {
		if between.from != between.to {
			r.apply(between, l)
		}
	}
}

// link returns the link from one host to another. No rule applies to a host's link to itself.
func (n *Network) link(from, to *Host) *link {
	between := route{from.name, to.name}
	l := n.links[between]
	if l == nil {
		stream := fnv.New64a()
		stream.Write([]byte(from.name + " " + to.name))
		l = &link{latency: DefaultLatency, random: rand.New(rand.NewPCG(n.seed, stream.Sum64()))}
		n.links[between] = l
		if between.from != between.to {
			for _, r := range n.rules {
				r.apply(between, l)
			}
		}
	}
	return l
}

func (n *Network) roundTrip(a, b *Host) time.Duration {
	return n.link(a, b).latency + n.link(b, a).latency
}

// send transmits one packet. Unless it is lost, arrive runs with n.mu held when it reaches a machine that
// has power. If the link rejects it, rejected runs instead; it may be nil.
func (n *Network) send(from, to *Host, arrive, rejected func()) {
	l := n.link(from, to)
	switch {
	case from.state == vanished || l.filter == drop || l.loss > 0 && l.random.Float64() < l.loss:
	case l.filter == pass:
		n.schedule(l.latency, func() {
			if n.hosts[to.name].state != vanished {
				arrive()
			}
		})
	case rejected != nil:
		n.schedule(n.roundTrip(from, to), rejected)
	}
}

// schedule queues an arrival. All arrivals share one timer, because separate timers that are due at the same
// instant would run in any order.
func (n *Network) schedule(after time.Duration, arrive func()) {
	due := time.Now().Add(after)
	i := sort.Search(len(n.inFlight), func(i int) bool { return n.inFlight[i].due.After(due) })
	n.inFlight = slices.Insert(n.inFlight, i, packet{due, arrive})
	if n.timer == nil {
		n.timer = n.afterFunc(after, n.deliver)
	} else if i == 0 {
		n.timer.Reset(after)
	}
}

// deliver runs the arrivals that are due. Each stays in the queue while it runs, so that its replies do not start the
// timer early: moving a running timer makes a synctest bubble scan all of its timers.
func (n *Network) deliver() {
	for len(n.inFlight) > 0 {
		next := n.inFlight[0]
		if wait := time.Until(next.due); wait > 0 {
			n.timer.Reset(wait)
			return
		}
		next.arrive()
		n.inFlight[0], n.inFlight = packet{}, n.inFlight[1:]
	}
}

// afterFunc is time.AfterFunc for a function that needs n.mu.
func (n *Network) afterFunc(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		f()
	})
}

// Reset breaks every connection between two hosts at both ends, as the end of a proxy between them does.
func (n *Network) Reset(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.hosts[a].openConns() {
		if c.peer.host.name == b {
			c.fail(syscall.ECONNRESET)
			c.peer.fail(syscall.ECONNRESET)
		}
	}
}
