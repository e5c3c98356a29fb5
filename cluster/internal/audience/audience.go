// Package audience finds out whether a leader has lost its clients.
//
// A client that cannot reach the leader keeps asking the followers. Followers report the clients
// that came back after a redirect, and the leader compares them with those that it has heard itself. Either fact alone
// means nothing: a leader may be idle, and one client may be cut off or ignore redirects.
package audience

import (
	"hash/crc32"
	"maps"
	"net"
	"slices"
	"time"
)

const (
	// Resolution is how often a busy session must be reported to Heard.
	Resolution = 100 * time.Millisecond
	// A client is stranded if it is redirected again between minReturn and maxReturn after a redirect.
	minReturn = 500 * time.Millisecond
	maxReturn = 5 * time.Second
	// margin allows for Resolution, for a report's transit, and for a client that asks all nodes at once.
	margin = 300 * time.Millisecond
	// A silent client counts as served for servedFor, which exceeds the time between renewals of the default lease and
	// between a waiter's pings. If it has closed a session since, closedFor applies.
	servedFor = 6250 * time.Millisecond
	closedFor = 2500 * time.Millisecond
	// memory is how long a client is remembered, and openMemory how long with an open session: the holder of a long
	// lease renews every 85 s.
	memory     = 3 * maxReturn
	openMemory = 90 * time.Second
	// spareClients is how many more clients than sessions a Tracker holds, which bounds its memory. It is the room for
	// clients that have left.
	spareClients = 1 << 16
	// sampleSize bounds a report. A leader takes a report of this size for a sample.
	sampleSize = 256
)

// Client identifies a client to all nodes.
type Client uint32

// Identify returns the Client with a remote address and a label. All sessions of a process are one Client.
func Identify(addr, label string) Client {
	host, _, _ := net.SplitHostPort(addr)
	return Client(crc32.ChecksumIEEE([]byte(host + " " + label)))
}

// Stranded is a follower's report of the clients that it redirected to the leader and that then asked it again. It maps
// each client to the time since that redirect. If there are more than sampleSize such clients, the report has those
// with the lowest Client values. These values are hashes, so that is in effect a random sample.
type Stranded map[Client]time.Duration

// Tracker holds a node's recent clients. The zero value is ready, and it is safe for concurrent use.
type Tracker struct {
	// Backlogged, if not nil, reports whether requests wait to be handled. Silence then says nothing about a client.
	Backlogged func() bool
	// Sessions, if not nil, returns the number of open client sessions.
	Sessions func() int64

	shards [shardCount]shard // in ascending order of their clients
}

func (t *Tracker) shardOf(c Client) *shard { return &t.shards[c>>(32-shardBits)] }

func (t *Tracker) update(c Client, epoch uint64, change func(r record, now time.Time) record) {
	capacity := spareClients
	if t.Sessions != nil {
		capacity += int(t.Sessions())
	}
	t.shardOf(c).update(c, epoch, capacity/shardCount, change)
}

// Heard records a request to this node as the leader.
func (t *Tracker) Heard(c Client, epoch uint64) {
	t.update(c, epoch, func(_ record, now time.Time) record { return record{heard: now} })
}

// Closed records the end of a session with this node as the leader.
func (t *Tracker) Closed(c Client, epoch uint64) {
	t.update(c, epoch, func(r record, _ time.Time) record { return record{heard: r.heard, closed: true} })
}

// Redirected records a request to this node as a follower.
func (t *Tracker) Redirected(c Client, epoch uint64) {
	t.update(c, epoch, func(r record, now time.Time) record {
		if now.Sub(r.redirected) >= minReturn {
			r.prior = r.redirected
			r.redirected = now
		}
		return r
	})
}

// Stranded returns the clients that keep looking for the leader of an epoch.
func (t *Tracker) Stranded(epoch uint64) Stranded {
	stranded := Stranded{}
	for i := 0; i < shardCount && len(stranded) < sampleSize; i++ {
		t.shards[i].each(epoch, func(c Client, r record, now time.Time) {
			if pace := r.redirected.Sub(r.prior); pace <= maxReturn && now.Sub(r.redirected) <= pace+minReturn {
				stranded[c] = now.Sub(r.prior)
			}
		})
	}
	for _, c := range slices.Sorted(maps.Keys(stranded))[min(len(stranded), sampleSize):] {
		delete(stranded, c)
	}
	return stranded
}

// Lost reports whether the leader of an epoch should give way to the follower whose report arrived at the given time:
// most of its own clients are stranded there, or some client is and it serves none.
func (t *Tracker) Lost(epoch uint64, stranded Stranded, at time.Time) bool {
	if len(stranded) == 0 || (t.Backlogged != nil && t.Backlogged()) {
		return false
	}
	missing := func(c Client, r record) bool {
		ago, reported := stranded[c]
		return reported && r.heard.Before(at.Add(-ago-margin))
	}
	balance := 0 // lost minus served clients in the sample
	missesAny := false
	for c := range stranded {
		if r := t.shardOf(c).get(c, epoch); missing(c, r) {
			missesAny = true
			if time.Since(r.heard) <= memory {
				balance++
			}
		}
	}
	if !missesAny {
		return false
	}
	sampled := ^Client(0)
	if len(stranded) >= sampleSize {
		sampled = slices.Max(slices.Collect(maps.Keys(stranded)))
	}
	servesAny := false
	for i := range t.shards {
		t.shards[i].each(epoch, func(c Client, r record, now time.Time) {
			if missing(c, r) {
				return
			}
			served := r.isServed(now)
			if served && c <= sampled {
				balance--
			}
			servesAny = servesAny || served || r.mayHold(now)
		})
		if servesAny && balance <= 0 { // further shards can only confirm that
			return false
		}
	}
	return true
}
