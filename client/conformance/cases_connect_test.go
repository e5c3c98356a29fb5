//go:build linux

package conformance

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

const secret = "correct horse"

var connectCases = []testCase{
	{"pong-first:no-pong", func(c *trial) {
		n := c.node(manual("P"))
		c.rejects(n, command{}, n)
		c.require(len(n.Requests("P")) > 0, "the client sent no ping")
	}},
	{"tls-host:endpoint", func(c *trial) {
		ca, certificate := c.certificateFor("127.0.0.2")
		n := c.node(certificate)
		c.rejects(n, command{CA: ca, Secret: secret}, n)
		c.none(n, "HU", "a frame went to a node with another host's certificate")
	}},
	{"tls-host:redirect", func(c *trial) {
		ca, certificate := c.certificateFor("127.0.0.1")
		impostor := c.nodeOn("127.0.0.2", certificate)
		c.rejects(impostor, command{CA: ca, Secret: secret}, c.node(certificate, follows(impostor)))
		c.none(impostor, "HU", "a frame went to a node with another host's certificate")
	}},
	{"tls-host:unknown-authority", func(c *trial) {
		ca, _ := c.certificateFor("127.0.0.1")
		_, certificate := c.certificateFor("127.0.0.1")
		n := c.node(certificate)
		c.rejects(n, command{CA: ca, Secret: secret}, n)
		c.none(n, "HU", "a frame went to a node with an untrusted certificate")
	}},
	{"secret:on-every-session", func(c *trial) {
		ca, certificate := c.certificateFor("127.0.0.1")
		n := c.node(certificate)
		c.open(command{CA: ca, Secret: secret}, c.node(certificate, follows(n)))
		_, r := c.hold(n, "k", long, 7)
		frames := slices.DeleteFunc(n.Requests("HUPA"), func(f *script.Request) bool { return f.Session != r.Session })
		c.require(len(frames) > 2 && frames[0].Op == wire.OpHello && frames[1].Op == wire.OpSecret && frames[1].Key == secret,
			"the session does not start with the hello and the secret: %v", frames)
	}},
	{"bad-secret:one-node", func(c *trial) {
		stale, n := c.node(leaderless, func(c *script.Config) { c.BadSecret = true }), c.node(leaderless)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go func() { // the election follows the refusal, however late the client connects
			for ctx.Err() == nil && len(stale.Requests("U")) == 0 {
				time.Sleep(5 * time.Millisecond)
			}
			time.Sleep(time.Second)
			n.Set(leader)
		}()
		c.open(command{Secret: secret}, stale, n)
		c.hold(n, "k", long, 7)
	}},
	{"bad-secret:all-nodes", func(c *trial) {
		n := c.node(func(c *script.Config) { c.BadSecret = true })
		kind := c.tryOpen(command{Secret: secret}, n)
		if kind == "" {
			kind = c.acquire(command{Key: "k", WaitMS: long}).reply().Error
		}
		c.require(kind == adapter.Refused, "the result is %q, want refused", kind)
	}},
	{"bad-secret:a-session-limit-is-none", func(c *trial) {
		n := c.node(func(c *script.Config) { c.AtQuota = true })
		kind := c.tryOpen(command{Secret: secret}, n)
		if kind == "" {
			kind = c.acquire(command{Key: "k", WaitMS: 2000}).reply().Error
		}
		c.require(kind == adapter.Unavailable, "the result is %q, want unavailable", kind)
	}},
	{"all-endpoints:paused-full-and-dead", func(c *trial) {
		paused, full, n := c.node(silent), c.node(func(c *script.Config) { c.Full = true }), c.node()
		dead := c.node()
		dead.Close()
		c.open(command{}, paused, dead, full, n)
		c.hold(n, "k", long, 7)
	}},
	{"handshake-time:distant-node", func(c *trial) {
		ca, certificate := c.certificateFor("127.0.0.1")
		n := c.node(certificate, delayed(400*time.Millisecond)) // TLS, the hello and the secret take 1.2 s
		c.open(command{CA: ca, Secret: secret, Cluster: "main"}, n)
		c.hold(n, "k", long, 7)
	}},
	{"handshake-time:settable", func(c *trial) {
		n := c.node(delayed(1200 * time.Millisecond))
		c.open(command{ConnectMS: 4000}, n)
		c.hold(n, "k", long, 7)
	}},
	{"redirect:same-owner", func(c *trial) {
		n, target := c.connected(), c.node()
		a := c.acquire(command{Key: "k", WaitMS: long})
		first := c.sent(n, a)
		n.Set(follows(target))
		first.Move(target.Addr)
		second := c.sent(target, a)
		c.require(second.Owner == first.Owner, "the owner changed although the acquire was not executed")
		second.Grant(7)
		a.granted(7)
	}},
	{"redirect:to-the-same-node", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long})
		r := c.sent(n, a)
		for moved := map[*script.Session]bool{}; len(moved) < 2; r = c.sent(n, a) {
			c.require(!moved[r.Session], "the acquire was sent on a session that had answered M")
			moved[r.Session] = true
			r.Move(n.Addr)
		}
		r.Grant(7)
		a.granted(7)
	}},
	{"redirect:other-replies-are-read", func(c *trial) {
		n := c.connected()
		committed := c.acquire(command{Key: "committed", WaitMS: long})
		first := c.sent(n, committed)
		c.sent(n, c.acquire(command{Key: "queued", WaitMS: long})).Move("")
		time.Sleep(100 * time.Millisecond)
		first.Grant(7)
		committed.granted(7)
	}},
	{"backoff:without-a-leader", func(c *trial) {
		n := c.connected()
		r := c.sent(n, c.acquire(command{Key: "k", WaitMS: long}))
		n.Set(leaderless)
		r.Move("")
		time.Sleep(2 * time.Second)
		count, took := len(n.Sessions()), time.Since(r.At)
		c.require(count <= 10+int(took/(10*time.Millisecond)), "%d connections in %v: the client does not pause", count, took)
	}},
	{"old-node:only-version-1", func(c *trial) { c.reportsTooOld(c.node(version1), c.node(version1)) }},
	{"old-node:pong-to-the-probe", func(c *trial) { c.reportsTooOld(c.node(pongsProbes)) }},
	{"old-node:revision-3", func(c *trial) { c.reportsTooOld(c.node(withoutRuns)) }},
	{"old-node:behind-a-redirect", func(c *trial) {
		old := c.node(version1)
		result := c.firstFailure(c.node(follows(old)))
		c.requireTooOld(result, old)
		c.require(result.Error == adapter.Unavailable || result.Error == adapter.Refused, "the result is %q, want unavailable or refused", result.Error)
	}},
	{"old-node:beside-a-current-one", func(c *trial) {
		old, n := c.node(version1), c.node(delayed(100*time.Millisecond))
		c.open(command{}, old, n)
		c.hold(n, "k", long, 7)
		c.none(old, lockRequests, "a request went to a node that is too old")
	}},
	{"old-node:upgraded-meanwhile", func(c *trial) {
		old, n := c.node(version1), c.node()
		c.open(command{}, old, n)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(n, a)
		c.await("a connection to the old node", func() bool { return len(old.Sessions()) > 0 })
		old.Restart(func(c *script.Config) { c.Version1 = false })
		n.Restart(leaderless)
		c.sent(old, a).Grant(7)
		a.granted(7)
	}},
	{"old-node:a-tunnel-without-a-far-end-is-none", func(c *trial) {
		n := c.node(func(c *script.Config) { c.HangUp = true })
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go func() {
			for ctx.Err() == nil && len(n.Sessions()) < closedConnections {
				time.Sleep(5 * time.Millisecond)
			}
			n.Set(func(c *script.Config) { c.HangUp = false })
		}()
		c.open(command{}, n)
		c.hold(n, "k", long, 7)
	}},
	{"old-node:a-full-node-is-none", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(n, a)
		n.Restart(full)
		enough := len(n.Sessions()) + closedConnections
		c.await("new connections", func() bool { return a.done() || len(n.Sessions()) >= enough })
		n.Set(func(c *script.Config) { c.Full = false })
		c.sent(n, a).Grant(7)
		a.granted(7)
	}},
	{"unsupported:refused-by-the-leader", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, Limit: 2, Retry: true})
		r := c.sent(n, a)
		r.Refuse(wire.CodeUnsupported)
		c.once(r)
		a.fails(adapter.Refused)
		c.hold(n, "other", long, 7)
	}},
}

// closedConnections exceeds the number of refusals after which a client gives up on its only endpoint.
const closedConnections = 8

// firstFailure opens the client and tries to acquire a key, and returns the result of the first step that fails.
func (c *trial) firstFailure(endpoints ...*script.Node) adapter.Reply {
	var open command
	for _, n := range endpoints {
		open.Endpoints = append(open.Endpoints, n.Addr)
	}
	result := c.send("open", open).reply()
	if result.Error != "" {
		return result.Reply
	}

	a := c.acquire(command{Key: "k"})
	c.await("the result", func() bool {
		for _, n := range c.nodes {
			c.none(n, lockRequests, "a request went to a node that is too old")
		}
		return a.done()
	})
	return a.reply().Reply
}

// reportsTooOld requires that a client with these endpoints is refused, because they are too old.
func (c *trial) reportsTooOld(endpoints ...*script.Node) {
	result := c.firstFailure(endpoints...)
	c.require(result.Error == adapter.Refused, "the result is %q, want refused", result.Error)
	c.requireTooOld(result, endpoints...)
}

// requireTooOld requires that the error names the cause and the remedy, and that no old node was greeted in version 1.
func (c *trial) requireTooOld(result adapter.Reply, old ...*script.Node) {
	explained := strings.Contains(result.Message, "too old") && strings.Contains(result.Message, "upgrade") && strings.Contains(result.Message, "0.20")
	c.require(explained, "the error does not name the cause and the remedy: %s", result.Message)
	for _, n := range old {
		fellBack := slices.ContainsFunc(n.Requests("H"), func(h *script.Request) bool { return h.Version == wire.Version })
		c.require(!fellBack, "the client fell back to version 1")
	}
}

// rejects opens the client and tries to acquire a key. That must fail, after the client has connected
// to n and without a lock request to it.
func (c *trial) rejects(n *script.Node, open command, endpoints ...*script.Node) {
	if c.tryOpen(open, endpoints...) == "" {
		a := c.acquire(command{Key: "k"})
		c.await("the result", func() bool { return a.done() || len(n.Requests(lockRequests)) > 0 })
		c.none(n, lockRequests, "a request went to a node that must be rejected")
		a.fails(adapter.Unavailable, adapter.Timeout, adapter.Refused)
	}
	c.require(len(n.Sessions()) > 0, "the client never connected to the node")
}

// certificateFor returns the file of a new authority, and a node setting with its certificate for ip.
func (c *trial) certificateFor(ip string) (string, func(*script.Config)) {
	ca, server, err := script.NewTLS(ip)
	path := filepath.Join(c.t.TempDir(), "ca.pem")
	if err == nil {
		err = os.WriteFile(path, ca, 0o600)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return path, func(c *script.Config) { c.TLS = server }
}
