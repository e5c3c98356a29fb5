package tcp

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// invalidatePeriod is how long cached addresses are ignored after a failed handshake.
	invalidatePeriod = time.Second

	// maxCacheEntries bounds the cache, because remote peers can supply the endpoints to dial.
	maxCacheEntries = 256
)

var errStaleAddr = errors.New("the host name now resolves to a different address")

// A Dialer connects to endpoints (host:port) and caches the last known addresses of each, to fall back on
// when DNS does not respond. The machine that fails with the leader may also have run a DNS server. Without
// the cache, every vote request and every client looking for the new leader would wait several seconds for it.
//
// A lookup outlives the dial that started it, and its answer is cached. So a caller that retries with a short
// timeout connects even if every lookup takes longer than that timeout.
//
// A Dialer is safe for concurrent use.
type Dialer struct {
	// Connect opens a connection and Resolve looks up a host name. Do not change them after first use. The
	// default Connect calls Resolve and tries all addresses of a name in parallel.
	Connect func(ctx context.Context, network, addr string) (net.Conn, error)
	Resolve func(ctx context.Context, host string) ([]net.IPAddr, error)

	socket        net.Dialer
	fallbackDelay time.Duration

	mu          sync.Mutex
	cache       map[string][]string  // guarded by mu: last known addresses by endpoint
	notFound    map[string]error     // guarded by mu: the "no such host" that DNS has sent since, if any
	invalidated map[string]time.Time // guarded by mu: time of the last Invalidate by endpoint
	lookups     map[string]*lookup   // guarded by mu: lookups in flight by endpoint
}

// NewDialer returns a Dialer with an empty cache. It waits fallbackDelay for DNS before it also tries the
// cached addresses; callers that cannot authenticate the peer should allow more time. Its connections detect
// a dead peer within about [DeadPeerTimeout].
func NewDialer(fallbackDelay time.Duration) *Dialer {
	return NewDialerWithKeepAlive(fallbackDelay, KeepAlive)
}

// NewDialerWithKeepAlive is like [NewDialer], but uses keepAlive instead of [KeepAlive].
func NewDialerWithKeepAlive(fallbackDelay time.Duration, keepAlive net.KeepAliveConfig) *Dialer {
	d := &Dialer{
		Resolve:       net.DefaultResolver.LookupIPAddr, // LookupHost would outlast its context
		socket:        net.Dialer{KeepAliveConfig: keepAlive, Control: SetUserTimeout},
		fallbackDelay: fallbackDelay,
		cache:         make(map[string][]string),
		notFound:      make(map[string]error),
		invalidated:   make(map[string]time.Time),
		lookups:       make(map[string]*lookup),
	}
	d.Connect = d.connect
	return d
}

// connect is the default Connect. It returns the first connection that any address of endpoint accepts.
func (d *Dialer) connect(ctx context.Context, network, endpoint string) (net.Conn, error) {
	if !HasHostname(endpoint) {
		return d.socket.DialContext(ctx, network, endpoint)
	}
	addrs, err := d.startLookup(endpoint).wait(ctx)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	if resolved, ok := ctx.Value(resolvedKey{}).(*atomic.Bool); ok {
		resolved.Store(true)
	}

	ctx, cancel := context.WithCancel(ctx) // aborts the slower attempts
	defer cancel()
	results := make(chan dialResult, len(addrs))
	for _, addr := range addrs {
		go func() {
			c, err := d.socket.DialContext(ctx, network, addr)
			results <- dialResult{c: c, err: err}
		}()
	}
	for inFlight := len(addrs); inFlight > 0; inFlight-- {
		r := <-results
		if r.err == nil {
			go closeSlower(results, inFlight-1)
			return r.c, nil
		}
		err = r.err
	}
	return nil, err
}

type dialResult struct {
	c      net.Conn
	err    error
	byName bool // the attempt dialed the endpoint itself, not a cached address
}

// closeSlower receives n results and closes their connections.
func closeSlower(results <-chan dialResult, n int) {
	for range n {
		if r := <-results; r.err == nil {
			_ = r.c.Close()
		}
	}
}

// DialContext is [Dialer.Dial] with the signature that [net/http.Transport] expects. It ignores the network.
func (d *Dialer) DialContext(ctx context.Context, _, endpoint string) (net.Conn, error) {
	return d.Dial(ctx, endpoint)
}

// resolvedKey is the context key for the *atomic.Bool that Connect sets when DNS has responded.
type resolvedKey struct{}

// Dial connects to endpoint. Once DNS has responded, cached addresses are not used, because they may have
// been reassigned to another host. For the same reason a connection alone does not update the cache: the
// caller verifies the peer first and then calls [Dialer.Remember].
func (d *Dialer) Dial(ctx context.Context, endpoint string) (net.Conn, error) {
	cached := d.Cached(endpoint)
	ctx, cancel := context.WithCancel(ctx) // aborts the slower attempts
	defer cancel()

	// The channel has room for every attempt, so that none blocks after Dial has returned.
	results := make(chan dialResult, 1+len(cached))
	inFlight := 0
	try := func(ctx context.Context, addr string) {
		inFlight++
		go func() {
			c, err := d.Connect(ctx, "tcp", addr)
			results <- dialResult{c, err, addr == endpoint}
		}()
	}
	tryCached := func() { // only the first call has an effect
		for _, addr := range cached {
			if addr != endpoint {
				try(ctx, addr)
			}
		}
		cached = nil
	}

	var resolved atomic.Bool
	try(context.WithValue(ctx, resolvedKey{}, &resolved), endpoint)
	fallback := time.NewTimer(max(d.fallbackDelay, d.invalidFor(endpoint)))
	defer fallback.Stop()

	var failed error // the error to return; that of the attempt by name takes precedence
	for {
		select {
		case <-fallback.C:
			if !resolved.Load() {
				tryCached()
			}
		case r := <-results:
			inFlight--
			if isNotFound(r.err) {
				resolved.Store(true) // "no such host" is a response too
			}
			superseded := !r.byName && resolved.Load() // DNS responded while the cached address was being dialed
			if r.err == nil && superseded {
				_ = r.c.Close()
				r.err = errStaleAddr
			}
			if r.err == nil {
				go closeSlower(results, inFlight)
				return r.c, nil
			}

			if failed == nil || r.byName {
				failed = r.err
			}
			lookupFailed := errors.As(r.err, new(*net.DNSError)) && !resolved.Load()
			if lookupFailed && d.invalidFor(endpoint) <= 0 {
				tryCached() // no response is coming, so skip the rest of the fallback delay
			}
			if inFlight == 0 {
				return nil, failed
			}
		}
	}
}

// Cached returns the last known addresses of endpoint, if any. The caller must not modify the slice.
func (d *Dialer) Cached(endpoint string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cache[endpoint]
}

// Invalidate records a failed handshake with endpoint. Its cached addresses may belong to another host by
// now, so Dial ignores them for one second. They are not deleted: the peer may merely have been shutting
// down, and may be back at the same address while DNS is unavailable.
func (d *Dialer) Invalidate(endpoint string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.invalidated) >= maxCacheEntries {
		clear(d.invalidated)
	}
	d.invalidated[endpoint] = time.Now()
}

// invalidFor returns how much longer the cached addresses of endpoint are ignored: zero or less if usable.
func (d *Dialer) invalidFor(endpoint string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Until(d.invalidated[endpoint].Add(invalidatePeriod))
}

// Remember caches addr as the address at which endpoint was reached. If addr is one of several addresses
// already cached for endpoint, the others are kept.
func (d *Dialer) Remember(endpoint, addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Contains(d.cache[endpoint], addr) {
		d.store(endpoint, []string{addr})
	}
}

// store replaces the cached addresses of endpoint. Requires d.mu.
func (d *Dialer) store(endpoint string, addrs []string) {
	if d.cache[endpoint] == nil && len(d.cache) >= maxCacheEntries {
		clear(d.cache)
		clear(d.notFound)
	}
	d.cache[endpoint] = addrs
	delete(d.notFound, endpoint)
}
