package client

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const (
	// maxAddrsPerName limits how many addresses of one host name are tried.
	maxAddrsPerName = 32
	// maxShedTime is how long Open keeps trying while its handshakes are shed.
	maxShedTime        = 20 * time.Second
	dnsRefreshInterval = 2 * time.Minute
	// dnsFallbackDelay is how long to wait for DNS before trying cached addresses. It is generous because
	// without TLS the client cannot tell whether a cached address now belongs to another host.
	dnsFallbackDelay = 300 * time.Millisecond
)

// target is one address of an endpoint or of a leader named in a redirect. It holds the address's position
// rather than the address, because the name is resolved again for every connection.
type target struct {
	name  string // host:port as configured; TLS verifies its host
	index int    // among the sorted addresses of name
}

func (t target) String() string { return t.name }

// normalizeEndpoints returns every address in the lists as host:port. A custom dialer may have its own syntax for
// hosts and ports, so with one, anything of the form host:port is accepted.
func (c *config) normalizeEndpoints(lists []string) (names []string, err error) {
	for _, list := range lists {
		endpoints := clientconf.SplitEndpoints(list)
		if len(endpoints) == 0 || c.hasCustomSyntax(list) {
			endpoints = []string{list}
		}
		for _, endpoint := range endpoints {
			name, err := tcp.NormalizeEndpoint(endpoint, tcp.DefaultClientPort)
			if err != nil {
				if !c.hasCustomSyntax(endpoint) {
					return nil, err
				}
				name = endpoint
			}
			names = append(names, name)
		}
	}
	return names, nil
}

func (c *config) hasCustomSyntax(endpoint string) bool {
	_, _, err := net.SplitHostPort(endpoint)
	return c.dial != nil && err == nil && !strings.Contains(endpoint, "://")
}

// needsLookup reports whether the client has to resolve name. A custom dialer resolves names itself.
func (c *config) needsLookup(name string) bool { return c.dial == nil && tcp.HasHostname(name) }

var errAddrGone = errors.New("the host name has fewer addresses than before")

// resolve returns the address to dial for t, and updates c.addrs to have one target for each address of the
// name. It is not subject to the dial timeout, so that a slow lookup can finish.
func (c *Client) resolve(ctx context.Context, t target) (string, error) {
	if !c.cfg.needsLookup(t.name) {
		return t.name, nil
	}
	begin := c.now()
	addrs, err := c.cfg.dialer.Addrs(ctx, t.name)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	addrs = slices.Sorted(slices.Values(addrs))
	addrs = addrs[:min(len(addrs), maxAddrsPerName)]
	c.lock()
	defer c.unlock()
	a := c.addrs[t]
	if a == nil {
		return "", errAddrGone
	}
	if now := c.now(); !a.lookedUp && err == nil && now-begin > dnsFallbackDelay {
		c.slowLookupAt = now
	}
	if a.lookedUp = true; err != nil {
		return "", err
	}
	nodes := make(map[string]uint64) // an address keeps its node when its position changes
	for _, b := range c.addrs {
		nodes[b.ip] = max(nodes[b.ip], b.node)
	}
	maps.DeleteFunc(c.addrs, func(u target, _ *addr) bool { return u.name == t.name && u.index >= len(addrs) })
	for i, ip := range addrs {
		u := target{t.name, i}
		if c.addrs[u] == nil {
			c.addrs[u] = &addr{endpoint: a.endpoint, lookedUp: true}
			c.drawTurn(c.addrs[u], c.now())
			poke(c.wakeDiscovery)
		}
		if b := c.addrs[u]; b.ip != ip {
			b.ip, b.node = ip, nodes[ip]
		}
	}
	if t.index >= len(addrs) {
		return "", errAddrGone
	}
	return addrs[t.index], nil
}

// firstPing waits for the leader like Ping, but for longer if DNS is slow: it tries again while the first
// lookup of a name is in flight, or if one has taken much of the attempt's time. It also tries again while an
// overloaded node sheds its handshakes.
func (c *Client) firstPing(ctx context.Context) error {
	const maxTotal = 2 * tcp.LookupTimeout // an endpoint, then the leader that it names
	for begin := c.now(); ; {
		attempt := c.now()
		err := c.Ping(ctx)
		if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrWrongAddress) || errors.Is(err, ErrTLS) || isWrongCluster(err) ||
			c.now()-begin > maxTotal || !c.delayed(begin, attempt) {
			return err
		}
	}
}

func (c *Client) delayed(begin, since time.Duration) bool {
	c.lock()
	defer c.unlock()
	for t, a := range c.addrs {
		if c.cfg.needsLookup(t.name) && !a.lookedUp || a.overloaded && a.err != nil && !isTimeout(a.err) && c.now()-begin < maxShedTime {
			return true
		}
	}
	return c.slowLookupAt > since+transportTimeout/5
}

// refreshNames resolves all known node names when that is due, and returns when it is due next. If the leader's machine
// fails and takes a DNS server with it, there is no time to wait for lookups of the other nodes. They are more frequent
// after a session has ended, because a node that returns may add an address to a name. Requires c.mu.
func (c *Client) refreshNames(now time.Duration) time.Duration {
	pause := dnsRefreshInterval / 2
	if c.subscribed && now-c.pacing.lostAt < dnsRefreshInterval {
		pause = c.pacing.turnPause()
	}
	due := now >= c.refreshAt
	for t := range c.addrs {
		if due && t.index == 0 && c.cfg.needsLookup(t.name) {
			c.wg.Go(func() { _, _ = c.resolve(c.ctx, t) })
		}
	}
	if due || c.refreshAt > now+pause*3/2 {
		c.refreshAt = now + jitter(pause)
	}
	return c.refreshAt
}
