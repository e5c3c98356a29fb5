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

	"github.com/holdfast-lock/holdfast/client/internal/clock"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// Limits and defaults for [WithWait] and [WithLease]. MaxWait and MaxLease are the limits of protocol
// version 1. Longer waits and leases are sent in the frames of version 2.
const (
	MaxWait          = 255 * time.Second
	MinLease         = time.Second
	MaxLease         = 255 * time.Second
	MaxExtendedWait  = 24 * time.Hour
	MaxExtendedLease = 24 * time.Hour
	DefaultWait      = 30 * time.Second
	DefaultLease     = 15 * time.Second

	transportTimeout   = 5 * time.Second // allowed for every operation, in addition to its wait
	defaultDialTimeout = time.Second
	defaultSessions    = 2
	maxSessions        = 16
	cancelGrace        = 500 * time.Millisecond // for the reply to a cancel
	maxAttemptTimeout  = time.Second            // for one attempt of a retryable call
	minAttemptTimeout  = 100 * time.Millisecond
)

type config struct {
	sessions       int
	dialTimeout    time.Duration
	dial           func(ctx context.Context, network, addr string) (net.Conn, error) // nil: use dialer
	dialer         *tcp.Dialer
	tls            func() (*tls.Config, error)
	label          string
	clusterName    string
	secret         func() (string, error) // nil if there is no secret
	log            *slog.Logger
	hasLogger      bool                 // WithLogger was given
	now            func() time.Duration // the clock of all deadlines
	releaseOnClose bool
	lazyConnect    bool
	hooks          Hooks
	hookRunner     *hookRunner // shared by the clients of a Sharded
}

// An Option configures a [Client].
type Option func(*config)

// WithSessions sets the maximum number of connections to the leader, from 1 to 16. The default is 2.
// Connections beyond the first are opened only under load.
func WithSessions(n int) Option { return func(c *config) { c.sessions = n } }

// WithDialTimeout limits each step of a connection attempt: connecting, the TLS handshake, the hello, and the
// authentication. Each takes one round trip. The DNS lookup does not count. The default is 1 s.
//
// A step after connecting is prolonged, to at most 10 s, while this process delays it, for example by a lack of CPU.
// Once a TLS handshake has called GetClientCertificate, which may wait for a key store, it is prolonged only while
// holdfast reads its certificate files.
func WithDialTimeout(d time.Duration) Option { return func(c *config) { c.dialTimeout = d } }

// WithLazyConnect makes [Open], [OpenFromEnv] and [OpenSharded] return without connecting, so that a program can start
// during an outage. They still fail if an endpoint, an option or a file is invalid. The first call connects, within its own
// time limit. If that is too short, the client briefly goes on connecting for the next call.
//
// Until the client has reached a leader, a call fails as soon as all endpoints show that a setting is wrong: with
// [ErrRefused] for a wrong secret, or with [ErrWrongCluster], [ErrTLS] or [ErrWrongAddress]. That includes
// [Client.Campaign] and [Client.Watch]. While an endpoint is down, or nothing answers at the leader's address, those two
// keep trying as in any outage, so pass [WithLogger] to see why.
func WithLazyConnect() Option { return func(c *config) { c.lazyConnect = true } }

// WithDialer sets the function that opens connections. It is called with network "tcp" and the unresolved
// host:port, and must honor ctx. Its connections must honor their deadlines; their Close may block. Any
// lookup that it makes counts towards the dial timeout.
//
// In a process that is short of CPU, prefer a dialer that returns a [*net.TCPConn]. Only in those, and only on Unix,
// can the client see a reply that it has yet to read. Otherwise it takes its own delay for the node's, and reconnects.
func WithDialer(dial func(ctx context.Context, network, addr string) (net.Conn, error)) Option {
	return func(c *config) { c.dial = dial }
}

// WithTLS enables TLS on every connection. An empty ServerName defaults to the host being dialed. A nil
// config selects plain TCP.
func WithTLS(t *tls.Config) Option {
	if t == nil {
		return func(c *config) { c.tls = nil }
	}
	return WithTLSFrom(func() (*tls.Config, error) { return t, nil })
}

// WithTLSFrom is like [WithTLS] but calls f for each connection, so that a long-running program can pick up
// rotated certificates and CAs. An error fails that connection, and a client that cannot reconnect loses its locks.
// So f should return its last valid configuration while its files are unusable, as [OpenFromEnv] does.
func WithTLSFrom(f func() (*tls.Config, error)) Option { return func(c *config) { c.tls = f } }

// WithSecret authenticates the client with a secret instead of a client certificate. The secret is sent as
// is, so use it together with [WithTLS].
func WithSecret(secret string) Option {
	if secret == "" {
		return func(c *config) { c.secret = nil }
	}
	return WithSecretFrom(func() (string, error) { return secret, nil })
}

// WithSecretFrom is like [WithSecret] but calls f in [Open] and for each connection, so that a long-running
// program can pick up a rotated secret.
func WithSecretFrom(f func() (string, error)) Option { return func(c *config) { c.secret = f } }

// WithLabel sets the label that operators see next to this client's locks, at most 255 bytes. The default
// is host/program/pid.
func WithLabel(label string) Option { return func(c *config) { c.label = label } }

// WithClusterName makes the client use only nodes of the cluster with this name (the --cluster-name of its
// nodes); see [ErrWrongCluster]. An empty name accepts any cluster.
func WithClusterName(name string) Option { return func(c *config) { c.clusterName = name } }

// WithClusterNameIfKnown is the same as [WithClusterName].
//
// Deprecated: Use [WithClusterName]. Every node that the client accepts presents its cluster's name.
func WithClusterNameIfKnown(name string) Option { return WithClusterName(name) }

// WithLogger sets the logger for background activity such as reconnects and failed renewals. By default the
// client logs only the warnings that must not go unseen, to [slog.Default]: for example that its TLS files have become
// unusable (see [OpenFromEnv]), that a lost lock is still renewed (see [Client.Do]), or that [Client.Once] has probably
// skipped a scheduled run.
// A slow logger delays only its own records, the [Hooks], and a skip that it warns of.
func WithLogger(l *slog.Logger) Option {
	return func(c *config) {
		c.log = l
		c.hasLogger = true
	}
}

// WithHooks installs callbacks for metrics and alerting.
func WithHooks(h Hooks) Option { return func(c *config) { c.hooks = h } }

// WithReleaseOnClose makes [Client.Close] release the locks that are still held. A lock under which a
// [Client.Do] or [Client.Campaign] function is running is released only when the function returns, with or
// without this option. One with [WithRenewalUntilRelease] likewise waits for [Lock.Release]. The releases
// honor [WithAtLeast].
func WithReleaseOnClose() Option { return func(c *config) { c.releaseOnClose = true } }

// withClock replaces the clock in tests.
func withClock(now func() time.Duration) Option { return func(c *config) { c.now = now } }

// newConfig applies opts to the defaults, and validates the result.
func newConfig(opts []Option) (config, error) {
	c := config{
		sessions: defaultSessions, dialTimeout: defaultDialTimeout, label: defaultLabel(),
		log: slog.New(slog.DiscardHandler), now: clock.Now, hookRunner: newHookRunner(),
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
	if c.dialTimeout <= 0 {
		return c, fmt.Errorf("client: WithDialTimeout(%s): use a positive duration", c.dialTimeout)
	}
	if len(c.clusterName) > wire.MaxClusterNameLen {
		return c, fmt.Errorf("client: WithClusterName: the name is longer than %d bytes", wire.MaxClusterNameLen)
	}

	if c.dialer == nil {
		c.dialer = tcp.NewDialer(min(dnsFallbackDelay, c.dialTimeout/3))
	}

	// Encode the label and the secret once, so that Open reports an invalid one. The handshake relies on a valid label.
	if _, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: wire.Version, Text: []byte(c.label)}); err != nil {
		return c, fmt.Errorf("client: WithLabel(%q): %w", c.label, terse{err})
	}
	if _, err := c.appendSecret(nil, 0); err != nil {
		return c, fmt.Errorf("client: %w", err)
	}
	return c, nil
}

// appendSecret appends the authentication request, if the client has a secret. Errors never contain the
// secret.
func (c *config) appendSecret(buf []byte, owner uint64) ([]byte, error) {
	if c.secret == nil {
		return buf, nil
	}

	secret, err := c.secret()
	if err == nil {
		buf, err = wire.AppendRequest(buf, &wire.Request{Op: wire.OpSecret, Owner: owner, Text: []byte(secret)})
	}
	if err != nil {
		return buf, fmt.Errorf("cannot use the secret: %w", terse{err})
	}
	return buf, nil
}

// defaultLabel returns host/program/pid. If that is not a valid label, it returns "" so that Open does not
// fail.
func defaultLabel() string {
	host, _ := os.Hostname()
	label := fmt.Sprintf("%s/%s/%d", host, filepath.Base(os.Args[0]), os.Getpid())
	if _, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: wire.Version, Text: []byte(label)}); err != nil {
		return ""
	}
	return label
}

// attemptTimeoutFor returns how long one renewal attempt may go unanswered, leaving time for retries within
// the lease.
func attemptTimeoutFor(lease time.Duration) time.Duration {
	return min(max(lease/6, minAttemptTimeout), maxAttemptTimeout)
}
