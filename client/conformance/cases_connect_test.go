//go:build linux

package conformance

import (
	"context"
	"os"
	"path/filepath"
	"slices"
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
	{"fallback:version-1", func(c *trial) {
		n := c.connected(version1)
		a, _ := c.hold(n, "k", long, 7)
		a.release(0).succeeds()
		c.released(n, "k", 7)
	}},
	{"unsupported:version-1", func(c *trial) {
		n := c.connected(version1)
		for _, cmd := range []command{{Limit: 2}, {Shared: true}, {Value: "v"}, {LeaseMS: 256_000}, {WaitMS: 600_000}} {
			cmd.Key = "k"
			a := c.acquire(cmd)
			c.await("the result", func() bool { c.none(n, "A", "the request was weakened to fit version 1"); return a.done() })
			a.fails(adapter.Refused)
		}
		c.send("watch", command{Key: "k"}).fails(adapter.Refused)
		a, _ := c.hold(n, "k", long, 7)
		a.release(60_000).fails(adapter.Refused)
		c.none(n, "R", "the request was weakened to fit version 1")
	}},
	{"prefer-version-2:after-an-upgrade", func(c *trial) {
		n := c.connected(version1)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(n, a)
		n.Restart(func(c *script.Config) { c.Version1 = false })
		c.require(c.sent(n, a).Session.Version2(), "the client uses version 1 with a node that has version 2")
	}},
	{"prefer-version-2:tunnel-without-a-far-end", func(c *trial) {
		n := c.node(func(c *script.Config) { c.HangUp = true })
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go func() {
			for ctx.Err() == nil && len(n.Sessions()) < 6 {
				time.Sleep(5 * time.Millisecond)
			}
			n.Set(func(c *script.Config) { c.HangUp = false })
		}()
		c.open(command{}, n)
		_, r := c.hold(n, "k", long, 7)
		fellBack := slices.ContainsFunc(n.Requests("H"), func(h *script.Request) bool { return h.Version == wire.Version })
		c.require(r.Session.Version2() && !fellBack, "the client uses version 1 although no node has refused version 2")
	}},
	{"prefer-version-2:full-node", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(n, a)
		n.Restart(func(c *script.Config) { c.Full = true })
		before := len(n.Sessions())
		c.await("new connections", func() bool { return len(n.Sessions()) >= before+3 })
		n.Set(func(c *script.Config) { c.Full = false })
		c.require(c.sent(n, a).Session.Version2(), "the client uses version 1 with a node that has version 2")
	}},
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
