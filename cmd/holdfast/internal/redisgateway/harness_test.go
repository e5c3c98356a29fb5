package redisgateway

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// Scripts in the shapes that lock libraries use. ARGV[1] is the caller's value, and ARGV[2] a TTL.
const (
	checkDelete = `if redis.call("GET", KEYS[1]) ~= ARGV[1] then return 0 end return redis.call("DEL", KEYS[1])`
	checkExpire = `if redis.call("get", KEYS[1]) ~= ARGV[1] then return 0 end return redis.call("pexpire", KEYS[1], ARGV[2])`
	checkOwner  = `return redis.call("get", KEYS[1]) == ARGV[1]`
	addToTTL    = `return redis.call("pexpire", KEYS[1], redis.call("pttl", KEYS[1]) + ARGV[1])`
	takeIfFree  = `if redis.call("exists", KEYS[1]) > 0 then return 0 end redis.call("set", KEYS[1], ARGV[1], "PX", ARGV[2]) return #KEYS`
	takeOrRenew = `local holder = redis.call("GET", KEYS[1])
		if not holder then redis.call("SET", KEYS[1], ARGV[1], "PX", ARGV[2]) return true end
		if holder == ARGV[1] then redis.call("PEXPIRE", KEYS[1], ARGV[2]) return true end
		return false`
)

func serve(t testing.TB, ln net.Listener, cfg Config) *Server {
	cfg.Logger = slog.New(slog.DiscardHandler)
	s, stopped := New(cfg), make(chan struct{})
	go func() { s.Serve(ln); close(stopped) }()
	t.Cleanup(func() { _ = ln.Close(); <-stopped })
	return s
}

// gateway is a Server on a host of its own in a virtual cluster.
type gateway struct {
	*Server
	t    *testing.T
	c    *virtual.Cluster
	host string
	wrap func(net.Conn) net.Conn // applies to each new connection to a node
}

func startGateway(t *testing.T, c *virtual.Cluster, host string, cfg Config) *gateway {
	ln, err := c.Net.Host(host).Listen(host + ":7424")
	check(t, err)
	g := &gateway{t: t, c: c, host: host}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := c.Net.Host(host).Dial(ctx, network, addr)
		if err != nil || g.wrap == nil {
			return conn, err
		}
		return g.wrap(conn), nil
	}
	cfg.Open = func(ctx context.Context, opts ...client.Option) (*client.Client, error) {
		return client.Open(ctx, c.Endpoints(), c.Options(append(opts, client.WithDialer(dial))...)...)
	}
	g.Server = serve(t, ln, cfg)
	return g
}

// withGateway runs a test with a gateway in front of a cluster of this many nodes.
func withGateway(t *testing.T, nodes int, test func(*testing.T, *virtual.Cluster, *gateway)) {
	virtual.Run(t, virtual.Config{Nodes: nodes}, func(t *testing.T, c *virtual.Cluster) { test(t, c, startGateway(t, c, "gateway", Config{})) })
}

func (g *gateway) dial() *peer {
	conn, err := g.c.Net.Host("app").Dial(g.t.Context(), "tcp", g.host+":7424")
	check(g.t, err)
	return newPeer(g.t, conn)
}

// peer is a Redis client that renders each reply as one line, such as "*2 :1 $text".
type peer struct {
	t testing.TB
	net.Conn
	in *bufio.Reader
}

const (
	hungUp  = "(closed)"
	noReply = "(no reply)"
)

func newPeer(t testing.TB, conn net.Conn) *peer {
	t.Cleanup(func() { _ = conn.Close() })
	return &peer{t, conn, bufio.NewReader(conn)}
}

func frame(args ...string) []byte {
	var list []reply
	for _, arg := range args {
		list = append(list, arg)
	}
	return appendReply(nil, list, false)
}

func (p *peer) send(args ...string) { _, _ = p.Write(frame(args...)) } // a failure shows in receive

func (p *peer) receive() string {
	_ = p.SetReadDeadline(time.Now().Add(time.Minute))
	line, err := p.in.ReadString('\n')
	if timeout, ok := err.(net.Error); ok && timeout.Timeout() { //nolint:errorlint // not wrapped
		return noReply
	} else if err != nil {
		return hungUp
	}
	line = strings.TrimSuffix(line, "\r\n")
	n, _ := strconv.Atoi(line[1:])
	switch {
	case line[0] == '$' && n >= 0:
		text := make([]byte, n+2)
		_, _ = io.ReadFull(p.in, text)
		return "$" + string(text[:n])
	case line[0] == '%':
		n *= 2
	case line[0] != '*':
		return line
	}
	for range n {
		line += " " + p.receive()
	}
	return line
}

func (p *peer) do(args ...string) string {
	p.send(args...)
	return p.receive()
}

// want checks the reply to a command. An expectation that ends in "…" is a prefix.
func (p *peer) want(want string, args ...string) {
	p.t.Helper()
	if got := p.do(args...); !matches(got, want) {
		p.t.Errorf("%.200q: got %.300q, want %q", args, got, want)
	}
}

func matches(got, want string) bool {
	prefix, open := strings.CutSuffix(want, "…")
	return got == want || open && strings.HasPrefix(got, prefix)
}

// play runs lines of the form "COMMAND ARGUMENT... -> REPLY".
func (p *peer) play(lines string) {
	p.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		command, want, _ := strings.Cut(strings.TrimSpace(line), " -> ")
		p.want(want, strings.Fields(command)...)
	}
}

func eval(script, key string, args ...string) []string {
	return slices.Concat([]string{"EVAL", script, "1", key}, args)
}

// wantTTL allows for the few commits since the TTL was set.
func (p *peer) wantTTL(key string, want time.Duration) {
	p.t.Helper()
	var ms int64
	text := p.do("PTTL", key)
	if _, _ = fmt.Sscanf(text, ":%d", &ms); ms > want.Milliseconds() || ms < want.Milliseconds()-100 {
		p.t.Errorf("PTTL %s is %s, want %v", key, text, want)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
