package verify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"
)

// Workload configures RunWorkload. All fields are required except Names, Prefix and Dial.
type Workload struct {
	Endpoints []string          // client addresses of the nodes
	Names     map[string]string // node names for the history, by address
	Clients   int               // number of clients that contend for Keys
	Keys      []string
	Prefix    string // prepended to every key
	// Loners is the number of clients that each acquire a key of their own repeatedly, mostly without
	// releasing it, so that they wait for their own leases to expire.
	Loners   int
	Seed     uint64
	Recorder *Recorder
	Resource *Resource
	// Dial opens a session that is ready for requests. The default is plain TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

func (c *Workload) name(addr string) string {
	if name, ok := c.Names[addr]; ok {
		return name
	}
	return addr
}

// reachable returns the address from a redirect if it is one of the endpoints, and otherwise "", which
// selects a random endpoint. Nodes may advertise names that do not resolve here.
func (c *Workload) reachable(addr string) string {
	if slices.Contains(c.Endpoints, addr) {
		return addr
	}
	return ""
}

// RunWorkload runs clients that speak the wire protocol directly and record every operation. It returns
// when ctx is done and each client has its last reply. The seed determines the clients' choices, but not
// the replies.
func RunWorkload(ctx context.Context, cfg Workload) {
	if cfg.Dial == nil {
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			d := net.Dialer{Timeout: dialTimeout}
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	var wg sync.WaitGroup
	for id := range cfg.Clients + cfg.Loners {
		c := &client{cfg: &cfg, id: id, rng: rand.New(rand.NewPCG(cfg.Seed, uint64(id)))}
		wg.Go(func() {
			defer func() { c.drop("") }()
			for ctx.Err() == nil {
				switch {
				case !c.connect(ctx):
				case id < cfg.Clients:
					c.contend(ctx)
				default:
					c.abandon(ctx)
				}
			}
		})
	}
	wg.Wait()
}

// contend runs one iteration of a client that shares keys with others.
func (c *client) contend(ctx context.Context) {
	op := Op{Kind: Acquire, Key: c.cfg.Prefix + c.cfg.Keys[c.rng.IntN(len(c.cfg.Keys))], Lease: c.seconds(1, 3)}
	if c.rng.IntN(5) > 0 {
		op.Wait = c.seconds(1, 4)
	}
	var cancel <-chan time.Time
	if c.rng.IntN(6) == 0 {
		cancel = time.After(time.Duration(c.rng.Int64N(int64(500 * time.Millisecond))))
	}
	op = c.roundTrip(ctx, op, cancel)
	if op.Result == Acquired {
		c.hold(ctx, op)
	}
	c.pause(ctx, 50*time.Millisecond)
}

// hold acts as a lock holder: it writes, renews, and releases on time, late or never. It sometimes sends
// a request with another grant's token.
func (c *client) hold(ctx context.Context, g Op) {
	for range c.rng.IntN(3) {
		c.write(&g)
		c.pause(ctx, 60*time.Millisecond)
		switch c.rng.IntN(6) {
		case 0, 1:
			// A grant's lease only ever grows, so that a renewal still in flight cannot shorten it.
			g.Lease = min(g.Lease+c.seconds(0, 1), 4*time.Second)
			c.request(ctx, Keep, &g)
		case 2:
			other := g
			other.Token -= uint64(c.rng.IntN(3) + 1)
			c.request(ctx, []Kind{Keep, Release}[c.rng.IntN(2)], &other)
		}
	}
	c.write(&g)
	switch n := c.rng.IntN(20); {
	case n < 2: // the holder abandons the lock, but keeps its session
	case n < 3:
		c.drop("")
	case n < 4: // the holder outlives its lease without noticing
		over := time.NewTimer(g.Lease + time.Duration(c.rng.Int64N(int64(time.Second))))
		defer over.Stop()
		select {
		case <-over.C:
		case <-ctx.Done():
		}
		c.write(&g)
		fallthrough
	default:
		c.request(ctx, Release, &g)
	}
}

// abandon runs one iteration of a loner.
func (c *client) abandon(ctx context.Context) {
	op := c.roundTrip(ctx, Op{Kind: Acquire, Key: fmt.Sprint(c.cfg.Prefix, "lone", c.id), Wait: 20 * time.Second, Lease: c.seconds(1, 2)}, nil)
	switch {
	case op.Result != Acquired:
		c.pause(ctx, 50*time.Millisecond)
	case c.rng.IntN(4) == 0:
		c.request(ctx, Release, &op)
	}
}

// request sends a release or renewal until a leader answers, for at most the grant's lease. Both are
// idempotent, so an unanswered one is sometimes retried.
func (c *client) request(ctx context.Context, kind Kind, g *Op) {
	end := time.Now().Add(g.Lease)
	op := Op{Kind: kind, Key: g.Key, Token: g.Token}
	if kind == Keep {
		op.Lease = g.Lease
	}
	for time.Now().Before(end) && ctx.Err() == nil {
		if !c.connect(ctx) {
			continue
		}
		switch got := c.roundTrip(ctx, op, nil); {
		case got.Result == NotExecuted:
			c.pause(ctx, 50*time.Millisecond)
		case got.Result == Unknown && c.rng.IntN(2) == 0:
			c.pause(ctx, 50*time.Millisecond)
		default:
			return
		}
	}
}

// write writes to the resource that the key protects.
func (c *client) write(g *Op) {
	rec := c.cfg.Recorder
	op := Op{Client: c.id, Kind: Write, Key: g.Key, Token: g.Token, Call: rec.Now(), Result: TurnedAway}
	if c.cfg.Resource.Write(g.Key, g.Token) {
		op.Result = Accepted
	}
	op.Return = rec.Now()
	rec.Add(op)
}

// seconds returns a random number of whole seconds.
func (c *client) seconds(least, most int) time.Duration {
	return time.Duration(least+c.rng.IntN(most-least+1)) * time.Second
}
