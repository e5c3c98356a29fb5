package tcp

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"
)

// LookupTimeout bounds one DNS lookup. By default a resolver waits 5 s for each silent name server, and does
// so again for each search domain.
const LookupTimeout = time.Minute

// lookup is a DNS lookup that all concurrent callers for one endpoint share.
type lookup struct {
	host   string
	began  time.Time
	cancel context.CancelFunc
	done   chan struct{} // closed once addrs and err are set
	addrs  []string      // ip:port; not empty if err is nil
	err    error
}

// startLookup returns the lookup in flight for endpoint, and starts one if there is none.
func (d *Dialer) startLookup(endpoint string) *lookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lookups[endpoint]; l != nil {
		return l
	}

	host, port, _ := net.SplitHostPort(endpoint)
	ctx, cancel := context.WithTimeout(context.Background(), LookupTimeout)
	l := &lookup{host: host, began: time.Now(), cancel: cancel, done: make(chan struct{})}
	d.lookups[endpoint] = l
	go func() {
		defer close(l.done)
		defer cancel()
		ips, err := d.Resolve(ctx, host)
		if err == nil && len(ips) == 0 {
			err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		}
		for _, ip := range ips {
			if addr := net.JoinHostPort(ip.String(), port); !slices.Contains(l.addrs, addr) {
				l.addrs = append(l.addrs, addr)
			}
		}

		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.lookups, endpoint)
		l.err = err
		if err == nil {
			d.store(endpoint, l.addrs)
		} else if isNotFound(err) && d.cache[endpoint] != nil { // so the cache's limit bounds notFound too
			d.notFound[endpoint] = err
		}
	}()
	return l
}

// isNotFound reports whether DNS has responded that the name does not exist.
func isNotFound(err error) bool {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	return ok && dnsErr.IsNotFound
}

// wait returns the result of the lookup. If ctx is done first, the lookup continues.
func (l *lookup) wait(ctx context.Context) ([]string, error) {
	select {
	case <-l.done:
		return l.addrs, l.err
	case <-ctx.Done():
		err := ctx.Err()
		return nil, &net.DNSError{Err: "no answer from DNS yet", Name: l.host, UnwrapErr: err, IsTimeout: errors.Is(err, context.DeadlineExceeded)}
	}
}

// Addrs returns the addresses (ip:port) of endpoint, for callers that try each of them with Connect. If DNS
// fails, or has not responded within the fallback delay, Addrs repeats its latest response: the cached addresses,
// or that the name has ceased to exist. If nothing is cached, it waits for the lookup. The caller must not modify
// the slice.
func (d *Dialer) Addrs(ctx context.Context, endpoint string) ([]string, error) {
	if !HasHostname(endpoint) {
		return []string{endpoint}, nil
	}
	l := d.startLookup(endpoint) // before reading the cache, so that an answer that arrives now is not missed
	waitCtx := ctx
	cached := d.Cached(endpoint)
	if cached != nil {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, d.fallbackDelay)
		defer cancel()
	}
	addrs, err := l.wait(waitCtx)
	responded := err == nil || isNotFound(err)
	if responded || cached == nil || ctx.Err() != nil {
		return addrs, err
	}

	// An answer may have arrived since the wait ended, and cleared notFound. The older addresses must not pass for it.
	if latest, err := d.latestResponse(endpoint); latest != nil || err != nil {
		return latest, err
	}
	return cached, nil
}

// LatestAddrs returns the latest response of DNS for endpoint, like [Dialer.Addrs], but starts no lookup. It waits for one
// that is in flight until that has run for limit. The result is nil if nothing is cached.
func (d *Dialer) LatestAddrs(ctx context.Context, endpoint string, limit time.Duration) ([]string, error) {
	d.mu.Lock()
	l := d.lookups[endpoint]
	d.mu.Unlock()
	if l != nil {
		ctx, cancel := context.WithDeadline(ctx, l.began.Add(limit))
		defer cancel()
		_, _ = l.wait(ctx) // a response is cached
	}
	return d.latestResponse(endpoint)
}

// latestResponse returns the cached addresses, or that the name has ceased to exist.
func (d *Dialer) latestResponse(endpoint string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.notFound[endpoint]; err != nil {
		return nil, err
	}
	return d.cache[endpoint], nil
}

// Refresh resolves the host name in endpoint and caches its addresses for use while DNS is unavailable. It
// does nothing if the host is an IP address or the lookup fails.
func (d *Dialer) Refresh(ctx context.Context, endpoint string) {
	if HasHostname(endpoint) {
		_, _ = d.startLookup(endpoint).wait(ctx)
	}
}

// CancelLookups aborts the lookups in flight, which would otherwise run for up to [LookupTimeout]. Call it when
// the Dialer is no longer needed.
func (d *Dialer) CancelLookups() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.lookups {
		l.cancel()
	}
}
