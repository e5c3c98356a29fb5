package activity

import (
	"cmp"
	"net"
	"slices"
	"time"
)

// Source says which node answered.
type Source struct {
	Node string `json:"node"`
	// Stale is true if that node is not the leader. Only the leader has queues and serves requests.
	Stale  bool   `json:"stale"`
	Leader string `json:"leader"` // empty if unknown
}

// WaiterList is the body of /v1/waiters.
type WaiterList struct {
	Source
	Total     int      `json:"total"` // matching waiters, including those outside this page
	Truncated bool     `json:"truncated"`
	Waiters   []Waiter `json:"waiters"` // by key, and then in queue order
}

// Waiter is a queued acquire.
type Waiter struct {
	Key       string    `json:"key"`
	Position  int       `json:"position"` // 1 is the head of the queue
	Identity  string    `json:"identity"`
	Label     string    `json:"label"`
	Addr      string    `json:"addr"`
	Mode      string    `json:"mode"`
	Limit     int       `json:"limit"`
	LeaseMS   int64     `json:"lease_ms"`
	Since     time.Time `json:"since"`
	WaitedMS  int64     `json:"waited_ms"`
	TimeoutMS int64     `json:"timeout_ms"` // the time until this request gives up
}

// ContentionList is the body of /v1/contention.
type ContentionList struct {
	Source
	WindowMS int64          `json:"window_ms"`
	Keys     []ContendedKey `json:"keys"` // most contended first
}

// ContendedKey is a key that acquires have waited for or failed to get.
type ContendedKey struct {
	Key      string  `json:"key"`
	Waiters  int     `json:"waiters"`
	Failed   uint64  `json:"failed_attempts"`
	WaitedMS int64   `json:"waited_ms"` // by the waits that ended within the window, and by the current waiters
	Score    float64 `json:"-"`
}

// ClientList is the body of /v1/clients.
type ClientList struct {
	Source
	Total     int      `json:"total"`
	Truncated bool     `json:"truncated"`
	Clients   []Client `json:"clients"` // busiest first
}

// Client is what one client, or a group of them, does and holds.
type Client struct {
	Name
	Sessions int               `json:"sessions"`
	Grants   int               `json:"grants"`
	Waiters  int               `json:"waiters"`
	Rates    Outcomes[float64] `json:"rates"`  // per second, over the last 5 to 10 seconds
	Totals   Outcomes[uint64]  `json:"totals"` // since the client was first listed
}

// Outcomes has a figure for each Outcome.
type Outcomes[N uint64 | float64] struct {
	Granted  N `json:"granted"`
	Timeout  N `json:"timeout"`
	Busy     N `json:"busy"`
	Released N `json:"released"`
	Renewed  N `json:"renewed"`
	NotHeld  N `json:"not_held"`
	Read     N `json:"read"`
	Refused  N `json:"refused"`
	Moved    N `json:"moved"`
}

func (o *Outcomes[N]) fields() [outcomeCount]*N {
	return [...]*N{Granted: &o.Granted, Timeout: &o.Timeout, Busy: &o.Busy, Released: &o.Released, Renewed: &o.Renewed,
		NotHeld: &o.NotHeld, Read: &o.Read, Refused: &o.Refused, Moved: &o.Moved}
}

// All returns the sum over all outcomes.
func (o Outcomes[N]) All() (sum N) {
	for _, n := range o.fields() {
		sum += *n
	}
	return sum
}

// Failed returns the figure for acquires that did not get their lock.
func (o Outcomes[N]) Failed() N { return o.Timeout + o.Busy }

func (o *Outcomes[N]) add(more Outcomes[N]) {
	for i, n := range more.fields() {
		*o.fields()[i] += *n
	}
}

// Group adds up the clients to which name gives the same name. It returns the busiest first: by rate, then by what
// they hold and wait for, then by their total.
func Group(clients []Client, name func(Name) Name) []Client {
	groups := []Client{}
	index := make(map[Name]int)
	for _, c := range clients {
		n := name(c.Name)
		i, ok := index[n]
		if !ok {
			i = len(groups)
			index[n] = len(groups)
			groups = append(groups, Client{Name: n})
		}
		g := &groups[i]
		g.Sessions += c.Sessions
		g.Grants += c.Grants
		g.Waiters += c.Waiters
		g.Rates.add(c.Rates)
		g.Totals.add(c.Totals)
	}
	slices.SortFunc(groups, func(a, b Client) int {
		return cmp.Or(cmp.Compare(b.Rates.All(), a.Rates.All()), cmp.Compare(b.Grants+b.Waiters, a.Grants+a.Waiters),
			cmp.Compare(b.Totals.All(), a.Totals.All()), cmp.Compare(b.Sessions, a.Sessions),
			cmp.Compare(a.Label, b.Label), cmp.Compare(a.Identity, b.Identity), cmp.Compare(a.Addr, b.Addr))
	})
	return groups
}

// NameOf returns the name of a client whose connection comes from addr, which is usually host:port.
func NameOf(label, identity, addr string) Name {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	return Name{label, identity, addr}
}
