package faulty

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// A resolver keeps the last known address of the client's only host name.
type resolver struct {
	has func(fault string) bool

	mu       sync.Mutex
	ip       string
	notFound bool // since the last answer
}

// resolve returns the address to dial, or "" if there is none, and whether it is a former address.
func (r *resolver) resolve(addr string) (target string, former bool) {
	host, port, _ := net.SplitHostPort(addr)
	if net.ParseIP(host) != nil {
		return addr, false
	}
	timeout := 1500 * time.Millisecond // simpler than waiting again at another cluster ID, and the cases allow it
	switch {
	case r.has("ignore-slow-answer"):
		timeout = 300 * time.Millisecond
	case r.has("wait-for-lookup"):
		timeout = 10 * time.Second
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	failure, _ := errors.AsType[*net.DNSError](err)

	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil:
		if r.ip == "" || !r.has("first-answer-stays") {
			r.ip = ips[0]
		}
		r.notFound = r.notFound && r.has("former-for-ever")
		return net.JoinHostPort(ips[0], port), r.notFound
	case r.ip == "" || r.has("forget-addresses"):
		return "", false
	case failure != nil && failure.IsNotFound:
		r.notFound = !r.has("trust-former-addresses")
	case r.has("failure-ends-distrust"):
		r.notFound = false
	}
	return net.JoinHostPort(r.ip, port), r.notFound
}

// leaveWhenNameReturns ends a session at a former address once DNS answers again.
func (r *resolver) leaveWhenNameReturns(s *session) {
	for !s.retired.Load() && !r.has("stay-at-former-address") {
		time.Sleep(time.Second)
		if _, former := r.resolve(s.addr); !former {
			s.reset()
		}
	}
}
