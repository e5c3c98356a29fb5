// Package script provides scripted holdfast nodes. A node handles the handshake and routine requests
// as its Config says, records every request, and leaves the remaining replies to the test.
package script

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Config is a node's behavior. It can be changed while the node runs.
type Config struct {
	ID          byte          // every byte of the cluster ID
	Name        string        // the cluster's name
	Epoch       uint64        // in the answer to a probe
	Process     uint64        // the node number in that answer
	Standby     bool          // accept subscriptions
	SpreadMS    uint32        // in V
	Members     []string      // the voters that a leader lists after its V
	Delay       time.Duration // of every byte that the node sends on a connection accepted from now on
	HangUp      bool          // close connections after the first frame, without a reply
	Version1    bool          // refuse a version 2 hello, as a node that is too old
	PongsProbes bool          // answer a probe with P, as a node that is too old
	WithoutRuns bool          // have revision 3, as a node that is too old
	Follower    bool          // answer M
	Leader      string        // the address in M
	Full        bool          // close connections at once, or after Delay
	Silent      bool          // read requests and answer none
	BadSecret   bool          // refuse every secret
	AtQuota     bool          // refuse every secret for the identity's limit of sessions
	Manual      string        // kinds of request that only the test answers, besides acquires and watches
	// Holder and Token are the grant that Q and F find, until it is released.
	Holder, Token uint64
	TLS           *tls.Config
}

// A Node is a scripted server on a loopback port.
type Node struct {
	Addr string

	listener net.Listener
	logf     func(format string, args ...any)

	mu        sync.Mutex
	config    Config
	sessions  []*Session
	requests  []*Request
	malformed error
	closed    bool
}

// Listen starts a node at addr. It reports every frame to logf.
func Listen(addr string, config Config, logf func(format string, args ...any)) (*Node, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	n := &Node{Addr: l.Addr().String(), listener: l, logf: logf, config: config}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go n.serve(conn.(*net.TCPConn))
		}
	}()
	return n, nil
}

// Set changes the node's behavior.
func (n *Node) Set(change func(*Config)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.config)
}

// Announce changes the node's behavior and sends its view to the subscribed sessions.
func (n *Node) Announce(changes ...func(*Config)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, change := range changes {
		change(&n.config)
	}
	for _, s := range n.sessions {
		if s.subscribed && !s.Ended() {
			s.Send(n.config.views(wire.StandbyOwner)...)
		}
	}
}

func (c *Config) revision() uint8 {
	if c.WithoutRuns {
		return wire.Revision
	}
	return wire.RevisionRuns
}

// views returns a view, followed by the members if a leader has any.
func (c *Config) views(owner uint64) []wire.Reply {
	v := wire.Reply{Op: wire.OpView, Owner: owner, Epoch: c.Epoch, Node: c.Process, SpreadMS: c.SpreadMS, Version: c.revision()}
	if c.Follower {
		v.Text = []byte(c.Leader)
		return []wire.Reply{v}
	}
	v.Role = wire.RoleLeader
	if len(c.Members) == 0 {
		return []wire.Reply{v}
	}
	members := v
	members.Owner = wire.MembersOwner
	members.Text = []byte(strings.Join(c.Members, " "))
	return []wire.Reply{v, members}
}

// Reroute changes the behavior on later connections only, as if a load balancer sent them to another node.
func (n *Node) Reroute(changes ...func(*Config)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.config
	for _, s := range n.sessions {
		s.config = cmp.Or(s.config, &old)
	}
	for _, change := range changes {
		change(&n.config)
	}
}

// Restart changes the node's behavior and resets all earlier sessions.
func (n *Node) Restart(change func(*Config)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.config)
	for _, s := range n.sessions {
		s.Reset()
	}
}

// Close stops the node. Its address then refuses connections.
func (n *Node) Close() {
	n.listener.Close()
	n.Restart(func(*Config) { n.closed = true })
}

// Sessions returns the connections that the node has accepted.
func (n *Node) Sessions() []*Session {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.sessions)
}

// Requests returns the requests of the given kinds, in the order of their arrival. See [Request.Kind].
func (n *Node) Requests(kinds string) []*Request {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.requests), func(r *Request) bool { return !strings.Contains(kinds, r.Kind()) })
}

// Malformed returns the first frame that a real node would have refused as malformed, or nil.
func (n *Node) Malformed() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.malformed
}

func (n *Node) serve(tcp *net.TCPConn) {
	n.mu.Lock()
	config, closed := n.config, n.closed
	s := &Session{Accepted: time.Now(), tcp: tcp, conn: tcp, logf: n.logf, name: fmt.Sprintf("%s#%d", n.Addr, len(n.sessions)+1)}
	if config.Delay > 0 {
		s.conn = newDelayedConn(tcp, config.Delay)
	}
	if config.TLS != nil {
		s.conn = tls.Server(s.conn, config.TLS)
	}
	n.sessions = append(n.sessions, s)
	n.mu.Unlock()
	defer s.ended.Store(true)
	defer tcp.Close()
	if config.Full || closed {
		time.Sleep(config.Delay)
		return
	}
	reader := wire.NewRequestReader2(s.conn)
	if config.Version1 {
		reader = wire.NewRequestReader(s.conn)
	}
	for {
		r := &Request{Session: s}
		err := reader.Read(&r.Request)
		if refusal, ok := errors.AsType[*wire.Refusal](err); ok {
			n.refuse(s, refusal)
			_, _ = io.Copy(io.Discard, s.conn)
			return
		} else if err != nil {
			s.noteError(err)
			return
		}
		r.At, r.Key = time.Now(), string(r.Text)
		r.Text, r.Value = nil, slices.Clone(r.Value)
		n.logf("%s read %s", s.name, r)
		n.mu.Lock()
		if !s.dropped.Load() {
			n.answer(r)
			n.requests = append(n.requests, r)
		}
		n.mu.Unlock()
	}
}

func (n *Node) refuse(s *Session, refusal *wire.Refusal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if refusal.Code != wire.CodeBadVersion && n.malformed == nil {
		n.malformed = refusal
	}
	s.Send(wire.Reply{Op: wire.OpRefused, Code: refusal.Code, Owner: refusal.Owner})
	s.closeWrite()
}

// answer sends the automatic reply to r, if there is one. The caller holds n.mu.
func (n *Node) answer(r *Request) {
	c, s, kind := cmp.Or(r.Session.config, &n.config), r.Session, r.Kind()
	probe := kind == "P" && r.Owner>>16 == wire.ProbeOwner>>16
	switch {
	case c.Silent, kind == "C":
	case c.HangUp:
		s.closeWrite()
	case kind == "H" && r.Version == wire.Version:
		r.Reply(wire.Reply{Op: wire.OpHelloOK, Version: wire.Version})
	case kind == "H":
		s.subscribing = c.Standby && r.Owner == wire.StandbyOwner
		s.id.Store(uint32(c.ID))
		id := [16]byte(slices.Repeat([]byte{c.ID}, 16))
		r.Reply(wire.Reply{Op: wire.OpWelcome, ClusterID: id, Version: c.revision(), Text: []byte(c.Name)})
	case kind == "U" && c.BadSecret:
		r.Refuse(wire.CodeBadSecret)
		s.closeWrite()
	case kind == "U" && c.AtQuota:
		r.Refuse(wire.CodeSessionLimit)
		s.closeWrite()
	case kind == "U":
		r.Answer(wire.OpKnown)
	case probe && s.subscribing:
		s.subscribed = true
		s.Send(c.views(r.Owner)...)
	case c.Follower && s.subscribed:
		r.Redirected = true
		r.Move(c.Leader)
	case c.Follower || s.follower:
		if !s.follower {
			time.AfterFunc(time.Second, s.closeWrite)
		}
		s.follower, r.Redirected = true, true
		r.Move(c.Leader)
	case strings.Contains(c.Manual, kind):
	case probe && !c.PongsProbes:
		r.Reply(wire.Reply{Op: wire.OpLeader, Epoch: c.Epoch, Node: c.Process})
	case kind == "P":
		r.Answer(wire.OpPong)
	case kind == "K":
		r.Answer(wire.OpKept)
	case kind == "R", kind == "Z":
		if r.Token == c.Token {
			c.Holder, c.Token = 0, 0
		}
		r.Answer(wire.OpReleased)
	case r.Op == wire.OpQuery && c.Token != 0, r.Op == wire.OpFind && r.Holder == c.Holder:
		r.Reply(wire.Reply{Op: wire.OpState, Token: c.Token, Holder: c.Holder, RemainingMS: 60_000})
	case kind == "Q":
		r.Answer(wire.OpState)
	}
}
