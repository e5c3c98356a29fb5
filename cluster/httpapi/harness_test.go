package httpapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	"github.com/holdfast-lock/holdfast/internal/testutil/logtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	// patience exceeds every default timeout of the servers.
	patience = time.Minute
	// prompt bounds the time to a response.
	prompt = 20 * time.Millisecond
)

// memNode is a node without Raft.
type memNode struct {
	*logtest.Log
	table *fsm.Table

	mu     sync.Mutex
	status cluster.Status
	age    time.Duration // of every grant
}

func (n *memNode) with(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *memNode) Status() (s cluster.Status) { n.with(func() { s = n.status }); return s }
func (n *memNode) LeaderClientAddr() string   { return n.Status().LeaderClientAddr }
func (n *memNode) Leading() bool              { return n.Status().Role == cluster.RoleLeader }

func (n *memNode) GrantAge(uint64) (age time.Duration, exact bool) {
	n.with(func() { age = n.age })
	return age, false
}

// site is a leader's HTTP API and client port on the network of a bubble.
type site struct {
	t                *testing.T
	node             *memNode
	front            *frontend.Server
	api              *Server
	registry         *prometheus.Registry
	addr, clientAddr string
	conn             net.Conn    // see roundTrip; nil if it is closed
	tls              *tls.Config // if not nil, roundTrip uses TLS
	failWrites       atomic.Bool // writes to HTTP connections fail
	remote           atomic.Bool // new HTTP connections appear to come from another machine
}

func newSite(t *testing.T, configure ...func(*frontend.Config)) *site {
	t.Helper()
	cfg := frontend.DefaultConfig()
	cfg.UseVirtualTime()
	for _, f := range configure {
		f(&cfg)
	}
	table := fsm.NewTable(func(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) })
	s := &site{t: t, registry: prometheus.NewRegistry(), node: &memNode{
		Log: logtest.New(table), table: table,
		status: cluster.Status{NodeID: "n1", ClusterName: "test", ClusterID: "01", Role: cluster.RoleLeader, LeaderID: "n1"},
	}}
	takeover, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1"}}}})
	must(t, err)
	must(t, s.node.Apply(takeover).Err)
	s.front = frontend.New(cfg, s.node.table, s.node)
	s.front.Lead(1, 0)
	s.api = New(Config{Node: s.node, Clients: s.front, Limits: cfg, Addr: "n1.example:7423", Registry: s.registry})
	ln, clients := bubble.Listen(t), bubble.Listen(t)
	s.addr, s.clientAddr = ln.Addr().String(), clients.Addr().String()
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.front.Serve(clients) })
	serving.Go(func() {
		if err := s.api.Serve(faultyListener{ln, s}); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		s.shutdown()
		serving.Wait()
	})
	return s
}

func (s *site) shutdown() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	stopped := make(chan error)
	go func() { stopped <- s.api.Shutdown(ctx) }()
	if err := errors.Join(s.front.Shutdown(ctx), <-stopped); err != nil {
		s.t.Errorf("shutdown: %v", err)
	}
}

// follow makes n2 the leader, with the given HTTP address.
func (s *site) follow(httpAddr string) {
	s.node.with(func() {
		st := &s.node.status
		st.Role, st.LeaderID, st.LeaderClientAddr, st.LeaderHTTPAddr = cluster.RoleFollower, "n2", "n2:7420", httpAddr
	})
}

type faultyListener struct {
	net.Listener
	s *site
}

func (l faultyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &faultyConn{c, l.s, l.s.remote.Load()}, nil
}

type faultyConn struct {
	net.Conn
	s      *site
	remote bool
}

func (c *faultyConn) Write(p []byte) (int, error) {
	if c.s.failWrites.Load() {
		return 0, io.ErrClosedPipe
	}
	return c.Conn.Write(p)
}

func (c *faultyConn) CloseWrite() error { return c.Conn.(bubble.Conn).CloseWrite() }

func (c *faultyConn) RemoteAddr() net.Addr {
	if c.remote {
		return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}
	}
	return c.Conn.RemoteAddr()
}

// response is a decoded response.
type response struct {
	t *testing.T
	*http.Response
	text string
	json map[string]any
}

// want checks the status, and that the body contains each of the texts.
func (r response) want(status int, texts ...string) response {
	r.t.Helper()
	for _, text := range append(texts, "") {
		if r.StatusCode != status || !strings.Contains(r.text, text) {
			r.t.Fatalf("got %d %s, want %d with %q", r.StatusCode, r.text, status, texts)
		}
	}
	return r
}

// fails checks for an error response.
func (r response) fails(f failure, texts ...string) response {
	r.t.Helper()
	return r.want(f.status, append(texts, `"code":"`+f.code+`"`)...)
}

func (r response) field(name string) string { return fmt.Sprint(r.json[name]) }

func (s *site) decode(resp *http.Response, err error) response {
	s.t.Helper()
	must(s.t, err)
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	must(s.t, err)
	r := response{t: s.t, Response: resp, text: string(raw)}
	_ = json.Unmarshal(raw, &r.json) // net/http's own errors are plain text
	return r
}

// request returns a POST of the body, or a GET if that is empty. headers are pairs of names and values.
func (s *site) request(path, body string, headers ...string) *http.Request {
	s.t.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	req, err := http.NewRequest(method, "http://"+s.addr+"/v1/"+path, strings.NewReader(body))
	must(s.t, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	req.Host = req.Header.Get("Host")
	return req
}

// roundTrip sends every request on one connection, until a response announces its end.
func (s *site) roundTrip(req *http.Request) (*http.Response, error) {
	if s.conn == nil {
		if s.conn = s.dial(s.addr); s.tls != nil {
			s.conn = tls.Client(s.conn, s.tls)
		}
	}
	if err := errors.Join(s.conn.SetDeadline(time.Now().Add(patience)), req.Write(s.conn)); err != nil {
		return nil, err
	}
	return http.ReadResponse(bufio.NewReader(s.conn), req)
}

// disconnect closes the connection of roundTrip.
func (s *site) disconnect() {
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
}

func (s *site) do(path, body string, headers ...string) response {
	s.t.Helper()
	r := s.decode(s.roundTrip(s.request(path, body, headers...)))
	if r.Close {
		s.disconnect()
	}
	return r
}

// acquire returns the fields that name the new grant, as part of a JSON object.
func (s *site) acquire(key string, headers ...string) string {
	s.t.Helper()
	token := s.do("acquire", `{"wait":0,"lease":255,"key":"`+key+`"}`, headers...).want(200).field("token")
	return `"key":"` + key + `","token":"` + token + `"`
}

// pending is a plain connection on which the test reads the response later.
type pending struct {
	bubble.Conn
	s *site
}

func (s *site) dial(addr string) pending {
	s.t.Helper()
	c := bubble.Dial(s.t, bubble.Loopback, addr)
	must(s.t, c.SetDeadline(time.Now().Add(patience)))
	return pending{c, s}
}

func (s *site) send(path, body string, headers ...string) pending {
	s.t.Helper()
	p := s.dial(s.addr)
	must(s.t, s.request(path, body, headers...).Write(p))
	return p
}

func (s *site) sendRaw(text string) pending {
	s.t.Helper()
	p := s.dial(s.addr)
	_, err := io.WriteString(p, text)
	must(s.t, err)
	return p
}

func (p pending) response() response {
	p.s.t.Helper()
	return p.s.decode(http.ReadResponse(bufio.NewReader(p), nil))
}

// closed waits for the server to close the connection without a response.
func (p pending) closed() {
	p.s.t.Helper()
	var timeout net.Error
	if rest, err := io.ReadAll(p); len(rest) > 0 || errors.As(err, &timeout) && timeout.Timeout() {
		p.s.t.Fatalf("read %q, %v; want the connection closed", rest, err)
	}
}

// await waits for a condition on the front end's statistics, for as long as a request and its commit may take.
func (s *site) await(cond func(frontend.Stats) bool) {
	s.t.Helper()
	for end := time.Now().Add(prompt); !cond(s.front.Stats()); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("condition not met: %+v", s.front.Stats())
		}
	}
}

func (s *site) awaitWaiters(n int) {
	s.t.Helper()
	s.await(func(st frontend.Stats) bool { return st.Waiters+st.Watchers == n })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
