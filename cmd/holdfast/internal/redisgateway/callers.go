package redisgateway

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/relay"
)

const (
	maxCallers = 1024
	// callerIdleTimeout is how long a caller's session outlasts its last connection. PHP connects for every request.
	callerIdleTimeout = 30 * time.Second
)

var (
	errNoAuth    = refusal("NOAUTH Authentication required: send a holdfast secret as the password")
	errUnchecked = refusef("the cluster checks no secrets, so any password would get in: give the nodes an --access-file, " +
		"or start the gateway with --share-identity, and beyond loopback also with --listen-tls-ca or --insecure")
)

// A caller is the connections with the same secret and label. The cluster takes both from the session, so each caller
// has a client of its own.
type caller struct {
	name   callerName
	ready  chan struct{}      // closed once client or err is set
	cancel context.CancelFunc // ends the attempt to connect
	client *client.Client
	relay  func(context.Context, relay.Request) (relay.Result, error)
	err    error

	users int // guarded by callers.mu, like idle
	idle  *time.Timer
}

// await returns nil once the caller is connected.
func (c *caller) await(ctx context.Context) error {
	select {
	case <-c.ready:
		return c.err
	case <-ctx.Done():
		return errTimeout
	}
}

// failed reports whether the attempt to connect has ended with an error.
func (c *caller) failed() bool {
	select {
	case <-c.ready:
		return c.err != nil
	default:
		return false
	}
}

type callerName struct{ secret, label string }

// callers is the pool of the gateway's sessions with the cluster.
type callers struct {
	cfg           *Config
	checksSecrets atomic.Bool // the cluster has refused a made-up secret
	closing       sync.WaitGroup

	mu     sync.Mutex
	byName map[callerName]*caller
}

// join returns a caller, which connects in the background and must be passed to leave.
func (cs *callers) join(name callerName) (*caller, error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	c, known := cs.byName[name]
	if !known {
		if !cs.makeRoom() {
			return nil, unavailable("the gateway has too many distinct callers: run more gateways, or use fewer client names")
		}

		ctx, cancel := context.WithCancel(context.Background())
		c = &caller{name: name, ready: make(chan struct{}), cancel: cancel}
		cs.byName[name] = c
		go cs.connect(ctx, c)
	}

	c.users++
	return c, nil
}

func (cs *callers) connect(ctx context.Context, c *caller) {
	defer close(c.ready)
	c.client, c.err = cs.open(ctx, c.name)
	if c.err != nil {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		cs.remove(c) // so that the next join tries again
		return
	}
	c.relay = c.client.Relay
}

// open connects to the cluster with a caller's label and secret.
func (cs *callers) open(ctx context.Context, name callerName) (*client.Client, error) {
	dial := func(secret string) (*client.Client, error) {
		opts := []client.Option{client.WithLabel(name.label), client.WithSessions(1)}
		if secret != "" {
			opts = append(opts, client.WithSecret(secret))
		}
		cl, err := cs.cfg.Open(ctx, opts...)
		return cl, translate(err)
	}

	// A cluster that checks no secrets would let any password in. A made-up secret detects that. The health check,
	// which has no secret, fails too, so that a gateway that can serve no one never becomes ready.
	if cs.cfg.Private && !cs.checksSecrets.Load() {
		cl, err := dial(secure.NewSecret())
		if err == nil {
			cl.Close()
			return nil, errUnchecked
		}
		if !isWrongPassword(err) {
			return nil, err
		}
		cs.checksSecrets.Store(true)
	}
	return dial(name.secret)
}

// leave undoes a join. A caller without users is removed after callerIdleTimeout.
func (cs *callers) leave(c *caller) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	c.users--
	removed := cs.byName[c.name] != c
	if c.users > 0 || removed {
		return
	}

	if c.idle != nil {
		c.idle.Stop()
	}
	c.idle = time.AfterFunc(callerIdleTimeout, func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		if c.users == 0 { // join does not stop the timer
			cs.remove(c)
		}
	})
}

// makeRoom reports whether another caller fits, if necessary in place of an idle one. Requires cs.mu.
func (cs *callers) makeRoom() bool {
	for _, c := range cs.byName {
		if len(cs.byName) < maxCallers {
			break
		}
		if c.users == 0 {
			cs.remove(c)
		}
	}
	return len(cs.byName) < maxCallers
}

// remove takes a caller out of the pool, and closes its client. Requires cs.mu.
func (cs *callers) remove(c *caller) {
	if cs.byName[c.name] != c {
		return
	}

	delete(cs.byName, c.name)
	if c.idle != nil {
		c.idle.Stop()
	}
	c.cancel()

	// Close in the background, because a failing connect needs cs.mu before it closes c.ready.
	cs.closing.Go(func() {
		<-c.ready
		if c.client != nil {
			c.client.Close()
		}
	})
}

func (cs *callers) count() float64 {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return float64(len(cs.byName))
}

// close must be called when no caller has users.
func (cs *callers) close() {
	cs.mu.Lock()
	for _, c := range cs.byName {
		cs.remove(c)
	}
	cs.mu.Unlock()

	cs.closing.Wait()
}
