package verify

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
)

// Workload configures RunWorkload. Endpoints, Recorder and Resource are required, and keys for each kind
// of client that is used.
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
	// With Sharers it must not send any frame, because their hello has to be the first; set Secret instead.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Secret, if not empty, authenticates every session.
	Secret string

	// Sharers is the number of clients that use protocol version 2. They acquire Semaphores with mixed
	// limits and ReadWrite keys as readers and writers, and delay some releases. While the cluster does
	// not support that, they take exclusive locks on the same keys.
	Sharers    int
	Semaphores []string
	ReadWrite  []string

	// HTTPClients is the number of clients that use the HTTP API at HTTPEndpoints (host:port, without TLS).
	// They contend for Keys and, if there are Sharers, act as those too.
	HTTPClients   int
	HTTPEndpoints []string
	// DialHTTP opens their connections. The default is plain TCP.
	DialHTTP func(ctx context.Context, addr string) (net.Conn, error)
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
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

// RunWorkload runs clients that speak the wire protocol or HTTP directly and record every operation.
// It returns when ctx is done and each client has its last reply. The seed determines the clients'
// choices, but not the replies.
func RunWorkload(ctx context.Context, cfg Workload) {
	if cfg.Dial == nil {
		cfg.Dial = dialTCP
	}
	if cfg.DialHTTP == nil {
		cfg.DialHTTP = dialTCP
	}

	var wg sync.WaitGroup
	id := 0
	start := func(n int, newCaller func(*rand.Rand) caller, iteration func(*client, context.Context)) {
		for range n {
			// Each client has its own generator, so that it does not consume the random numbers of another.
			c := &client{cfg: &cfg, id: id, rng: rand.New(rand.NewPCG(cfg.Seed, uint64(id)))}
			c.caller = newCaller(c.rng)
			wg.Go(func() { c.run(ctx, iteration) })
			id++
		}
	}

	version1 := func(rng *rand.Rand) caller { return &wireCaller{cfg: &cfg, rng: rng} }
	version2 := func(rng *rand.Rand) caller { return &wireCaller{cfg: &cfg, rng: rng, version2: true} }
	overHTTP := func(rng *rand.Rand) caller { return &httpCaller{cfg: &cfg, rng: rng} }

	start(cfg.Clients, version1, (*client).contend)
	start(cfg.Loners, version1, (*client).abandon)
	start(cfg.Sharers, version2, (*client).share)
	start(cfg.HTTPClients, overHTTP, (*client).contendOrShare)
	wg.Wait()
}
