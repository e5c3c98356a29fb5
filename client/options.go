package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// Limits and defaults.
const (
	MaxWait      = 255 * time.Second
	MinLease     = time.Second
	MaxLease     = 255 * time.Second
	DefaultWait  = 30 * time.Second
	DefaultLease = 15 * time.Second

	transport       = 5 * time.Second // of every operation, beyond its wait
	defaultDial     = time.Second
	defaultSessions = 2
	maxSessions     = 16
	cancelGrace     = 500 * time.Millisecond // for the answer to a cancel
	maxPatience     = time.Second            // for an answer that may be asked for again
	minPatience     = 100 * time.Millisecond
)

type config struct {
	sessions       int
	dialTime       time.Duration
	dial           func(ctx context.Context, network, addr string) (net.Conn, error) // nil = places
	places         *tcp.Dialer
	tls            func() (*tls.Config, error)
	label          string
	secret         func() (string, error) // nil = none
	log            *slog.Logger
	hasLogger      bool                 // WithLogger was given
	now            func() time.Duration // the clock of all deadlines
	releaseOnClose bool
	hooks          Hooks
	turn           chan struct{} // full while a hook runs
}

// Option changes how a Client works.
type Option func(*config)

// WithSessions sets how many connections to the leader all requests may share, 1
// to 16; the default is 2. Further ones than the first are opened under load.
func WithSessions(n int) Option { return func(c *config) { c.sessions = n } }

// WithDialTimeout bounds one attempt to connect and greet; the default is 1 s.
func WithDialTimeout(d time.Duration) Option { return func(c *config) { c.dialTime = d } }

// WithDialer replaces the way connections are made. It is given the host name
// each time, network is "tcp", and it has to heed ctx. Its connections have to heed
// their deadlines; how long their Close takes does not matter.
func WithDialer(dial func(ctx context.Context, network, addr string) (net.Conn, error)) Option {
	return func(c *config) { c.dial = dial }
}

// WithTLS speaks TLS on every connection; an empty ServerName becomes the host of
// the address that is dialled. nil is plain TCP.
func WithTLS(t *tls.Config) Option {
	if t == nil {
		return func(c *config) { c.tls = nil }
	}
	return WithTLSFrom(func() (*tls.Config, error) { return t, nil })
}

// WithTLSFrom is WithTLS with a configuration that is asked for at each connection, for
// programs that outlive a CA.
func WithTLSFrom(f func() (*tls.Config, error)) Option { return func(c *config) { c.tls = f } }

// WithSecret says who this client is, to clusters that know it by a secret and not by
// a certificate. The secret travels as it is: use it with WithTLS.
func WithSecret(secret string) Option {
	if secret == "" {
		return func(c *config) { c.secret = nil }
	}
	return WithSecretFrom(func() (string, error) { return secret, nil })
}

// WithSecretFrom is WithSecret with a secret that is asked for by Open and at each connection, for
// programs that outlive it.
func WithSecretFrom(f func() (string, error)) Option { return func(c *config) { c.secret = f } }

// WithLabel sets what operators see beside this client's locks, at most 255
// bytes; the default is host/program/pid, and "" sends none.
func WithLabel(label string) Option { return func(c *config) { c.label = label } }

// WithLogger receives what goes on behind the scenes; the default is silence, except for one warning to
// slog.Default if the kernel's clocks cannot be read. A slow logger delays nothing but its own lines and the Hooks.
func WithLogger(l *slog.Logger) Option { return func(c *config) { c.log, c.hasLogger = l, true } }

// WithHooks has functions called at what goes on, for metrics and alarms.
func WithHooks(h Hooks) Option { return func(c *config) { c.hooks = h } }

// WithReleaseOnClose makes Close release the locks that are still held. Those under which a
// function of Do or Campaign runs end with their leases: it may take a while to stop.
func WithReleaseOnClose() Option { return func(c *config) { c.releaseOnClose = true } }

// withClock replaces the clock in tests.
func withClock(now func() time.Duration) Option { return func(c *config) { c.now = now } }

func newConfig(opts []Option) (config, error) {
	c := config{
		sessions: defaultSessions, dialTime: defaultDial, label: defaultLabel(),
		log: slog.New(slog.DiscardHandler), now: systemClock, turn: make(chan struct{}, 1),
	}
	for _, o := range opts {
		o(&c)
	}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	if c.sessions < 1 || c.sessions > maxSessions {
		return c, fmt.Errorf("client: WithSessions(%d): use 1 to %d", c.sessions, maxSessions)
	}
	if c.dialTime <= 0 {
		return c, fmt.Errorf("client: WithDialTimeout(%s): use a positive duration", c.dialTime)
	}
	if c.places == nil {
		c.places = tcp.NewDialer(min(nameTime, c.dialTime/3))
	}
	if _, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: wire.Version, Text: []byte(c.label)}); err != nil {
		return c, fmt.Errorf("client: WithLabel(%q): %w", c.label, err)
	}
	if _, err := c.appendSecret(nil, 0); err != nil {
		return c, fmt.Errorf("client: %w", err)
	}
	return c, nil
}

// appendSecret says who this client is, if it has a secret. No error repeats that.
func (c *config) appendSecret(buf []byte, owner uint64) ([]byte, error) {
	if c.secret == nil {
		return buf, nil
	}
	secret, err := c.secret()
	if err == nil {
		buf, err = wire.AppendRequest(buf, &wire.Request{Op: wire.OpSecret, Owner: owner, Text: []byte(secret)})
	}
	if err != nil {
		return buf, fmt.Errorf("the secret: %w", err)
	}
	return buf, nil
}

// defaultLabel is left out rather than refused where a name is no valid label.
func defaultLabel() string {
	host, _ := os.Hostname()
	label := fmt.Sprintf("%s/%s/%d", host, filepath.Base(os.Args[0]), os.Getpid())
	if _, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: wire.Version, Text: []byte(label)}); err != nil {
		return ""
	}
	return label
}

type acquireConfig struct {
	wait  time.Duration
	lease time.Duration
	renew bool
}

// AcquireOption changes one acquire.
type AcquireOption struct {
	set   func(a acquireConfig, d time.Duration) acquireConfig // no closure or pointer, so that options cost no allocation
	value time.Duration
}

// WithWait sets how long to wait for the key, 0 to 255 s; the default is 30 s.
// 0 is one immediate attempt. The servers count in whole seconds, so the end of
// a wait may be reported up to a second late.
func WithWait(d time.Duration) AcquireOption {
	return AcquireOption{func(a acquireConfig, d time.Duration) acquireConfig { a.wait = d; return a }, d}
}

// WithLease sets how long the servers protect the lock after the last sign of
// life, 1 to 255 s; the default is 15 s. Parts of a second are rounded up.
func WithLease(d time.Duration) AcquireOption {
	return AcquireOption{func(a acquireConfig, d time.Duration) acquireConfig { a.lease = d; return a }, d}
}

// WithoutRenewal leaves the renewing of the lease to Lock.Keep.
func WithoutRenewal() AcquireOption {
	return AcquireOption{func(a acquireConfig, _ time.Duration) acquireConfig { a.renew = false; return a }, 0}
}

func newAcquireConfig(key string, opts []AcquireOption) (acquireConfig, error) {
	a := acquireConfig{wait: DefaultWait, lease: DefaultLease, renew: true}
	for _, o := range opts {
		if o.set != nil {
			a = o.set(a, o.value)
		}
	}
	var err error
	switch {
	case a.wait < 0 || a.wait > MaxWait:
		err = fmt.Errorf("wait of %s: use 0 to %s", a.wait, MaxWait)
	default:
		err = checkLease(a.lease)
	}
	if err == nil {
		err = wire.ValidKey(key)
	}
	return a, err
}

func checkLease(lease time.Duration) error {
	if lease < MinLease || lease > MaxLease {
		return fmt.Errorf("lease of %s: use %s to %s", lease, MinLease, MaxLease)
	}
	return nil
}

// wholeSeconds rounds up to what fits the wire.
func wholeSeconds(d time.Duration) uint8 {
	return uint8(min(max((d+time.Second-1)/time.Second, 0), 255))
}

// seconds is the other way round.
func seconds(n uint8) time.Duration { return time.Duration(n) * time.Second }

// patienceFor is how long one try of a keep may go unanswered, so that there is
// time for others within the lease.
func patienceFor(lease time.Duration) time.Duration {
	return min(max(lease/6, minPatience), maxPatience)
}
