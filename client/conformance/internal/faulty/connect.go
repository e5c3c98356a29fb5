package faulty

import (
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/wire"
)

// connect returns the session with the leader, or the kind of error.
func (c *Client) connect(until time.Time) (*session, string) {
	c.lostAt.CompareAndSwap(nil, new(time.Now()))
	for ; time.Now().Before(until); c.backOff() {
		c.discoverMembers()
		if s, refused := c.discover(); refused {
			return nil, adapter.Refused
		} else if s != nil && time.Now().Before(until) {
			c.lostAt.Store(nil)
			return s, ""
		}
	}
	return nil, adapter.Unavailable
}

func (c *Client) backOff() {
	if c.has("backoff-grows-with-the-spread") {
		time.Sleep(c.spread())
	}
	if !c.has("no-backoff") {
		time.Sleep(50 * time.Millisecond)
		return
	}
	// Redial without waiting for replies. On a busy machine, round trips alone would pace the client.
	for range 100 {
		if s := c.dial(c.config.Endpoints[0]); s != nil {
			s.reset() // leaves no TIME_WAIT sockets to use up the other cases' ports
		}
	}
	time.Sleep(100 * time.Millisecond) // bounds the load on a fast machine
}

// A probe is the result of dialing one address.
type probe struct {
	id         [16]byte
	leader     *session
	refused    bool
	redirected bool
}

// discover dials every endpoint once, unless the current session is usable.
func (c *Client) discover() (leader *session, refused bool) {
	c.dialing.Lock()
	defer c.dialing.Unlock()
	if s := c.current.Load(); s != nil && !s.retired.Load() {
		return s, false
	}
	if c.has("search-after-the-spread") {
		time.Sleep(2 * c.spread())
	}
	endpoints := c.config.Endpoints
	if c.has("first-endpoint-only") {
		endpoints = endpoints[:1]
	}
	probes := make([]probe, len(endpoints))
	var wg sync.WaitGroup
	for i, addr := range endpoints {
		wg.Go(func() { probes[i] = c.probe(addr, nil) })
	}
	wg.Wait()
	refusals, ids := 0, map[[16]byte]bool{}
	for _, p := range probes {
		if p.id != [16]byte{} {
			ids[p.id] = true
		}
		if p.refused {
			refusals++
		}
		if leader == nil {
			leader = p.leader
		}
	}
	if len(ids) > 1 && !c.has("ignore-mixed-ids") {
		leader = nil
	}
	for _, p := range probes {
		if p.leader != nil && p.leader != leader {
			p.leader.reset()
		}
	}
	if leader != nil {
		c.current.Store(leader)
		go leader.checkHealth()
	}
	return leader, refusals == len(probes) || refusals > 0 && c.has("first-refusal-is-final")
}

// probe shakes hands with addr, to which from has redirected unless it is nil, and follows one redirect.
func (c *Client) probe(addr string, from *session) (p probe) {
	begin := time.Now()
	if last := c.current.Load(); c.has("spare-former-address") && last != nil && last.former {
		return p
	}
	s := c.standby(addr)
	if s == nil || c.has("redial-standbys") {
		var old bool
		s, old = c.hello(addr)
		if old {
			return c.tooOld(addr)
		}
	}
	if s == nil {
		return p
	}
	defer func() {
		if p.leader != s {
			c.keep(s)
		}
	}()
	p.id = s.id
	trusted := c.trusts(s, from)
	if c.config.Secret != "" && !c.has("no-secret") && (trusted || c.has("eager-secret")) {
		p.refused = s.call(wire.Request{Op: wire.OpSecret, Text: []byte(c.config.Secret)}).Op == wire.OpRefused
	}
	if !trusted || p.refused {
		return p
	}
	rep := wire.Reply{Op: wire.OpLeader}
	if !c.has("no-ping") {
		rep = s.call(wire.Request{Op: wire.OpPing})
	}
	s.epoch, s.node = rep.Epoch, rep.Node
	switch {
	case c.has("one-second-handshake") && time.Since(begin) > time.Second:
	case rep.Op == wire.OpPong && !c.has("accept-pong") && !c.has("fall-back"):
		return c.tooOld(addr)
	case (rep.Op == wire.OpPong || rep.Op == wire.OpLeader || rep.Role == wire.RoleLeader) && (s.id != [16]byte{} || c.has("accept-zero-id") || c.has("fall-back")):
		p.leader = s
	case rep.Op == wire.OpMoved && len(rep.Text) > 0 && from == nil:
		p.leader, p.redirected = c.probe(string(rep.Text), s).leader, true
	}
	return p
}

func (c *Client) trusts(s, from *session) bool {
	switch {
	case s.former:
		accepted := c.current.Load()
		return accepted != nil && s.id == accepted.id
	case from == nil:
		return c.config.Cluster == "" || s.name == c.config.Cluster || c.has("ignore-name")
	}
	return s.id == from.id || c.has("trust-redirect")
}

// hello opens a session. Without one, it reports whether the node is too old.
func (c *Client) hello(addr string) (_ *session, old bool) {
	_, wasOld := c.oldNodes.Load(addr)
	if wasOld && c.has("remember-old-node") {
		return nil, true
	}

	s := c.dial(addr)
	if s == nil {
		return nil, false
	}
	if c.has("secret-with-the-hello") && c.config.Secret != "" {
		time.AfterFunc(tick, func() { s.call(wire.Request{Op: wire.OpSecret, Text: []byte(c.config.Secret)}) })
	}
	rep := s.call(wire.Request{Op: wire.OpHello, Version: wire.Version2})
	if rep.Op == wire.OpWelcome && rep.Version < wire.RevisionRuns && !c.has("accept-revision-3") {
		s.reset()
		return nil, true
	}
	if rep.Op == wire.OpWelcome {
		s.id = rep.ClusterID
		s.name = string(rep.Text)
		return s, false
	}

	s.reset()
	if s.badVersion.Load() && c.has("fall-back") {
		return c.dial(addr), false // a session without a hello has version 1
	}
	return nil, s.badVersion.Load() || c.has("closed-is-old")
}

// tooOld records that the node at addr is too old.
func (c *Client) tooOld(addr string) probe {
	c.oldNodes.Store(addr, true)
	return probe{refused: !c.has("old-is-unavailable")}
}

// oldNodeProblem returns the text for an error if a node was too old, and otherwise "".
func (c *Client) oldNodeProblem() string {
	if c.has("hide-old-node") {
		return ""
	}
	for addr := range c.oldNodes.Range {
		return fmt.Sprintf("the node at %s is too old; upgrade it to release 0.20", addr)
	}
	return ""
}

func (c *Client) dial(addr string) *session {
	target, former := c.resolver.resolve(addr)
	if target == "" {
		return nil
	}
	conn, err := net.DialTimeout("tcp", target, time.Second)
	if err != nil {
		return nil
	}
	s := &session{c: c, addr: addr, former: former, tcp: conn.(*net.TCPConn), conn: conn}
	if c.files != nil {
		if c.has("first-tls-host") {
			addr = c.config.Endpoints[0]
		}
		config := c.files.load()
		config.ServerName, _, _ = net.SplitHostPort(addr)
		s.conn = tls.Client(conn, config)
	}
	if former {
		go c.resolver.leaveWhenNameReturns(s)
	}
	go s.read()
	return s
}
