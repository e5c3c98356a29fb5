package transport

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// A node's defaults.
const (
	defaultHeartbeatTimeout = 250 * time.Millisecond
	defaultMaxConns         = 128
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeNode is the RaftState and LocalLog of a node that follows the server "leader".
type fakeNode struct {
	term, commit, snapshot uint64
	candidate, suspended   bool
	suspected              raft.ServerAddress
	voteTime               time.Duration
	leads                  atomic.Bool
}

func (n *fakeNode) Term() uint64                                   { return n.term }
func (n *fakeNode) CommitIndex() uint64                            { return n.commit }
func (n *fakeNode) Members() int                                   { return 9 }
func (n *fakeNode) Voters() int                                    { return 3 }
func (n *fakeNode) SuspendElectionTimeout(suspend bool)            { n.suspended = suspend }
func (n *fakeNode) ExtendBatch(b []*raft.Log, _ int) []*raft.Log   { return b }
func (n *fakeNode) VoteTime(raft.ServerID) time.Duration           { return n.voteTime }
func (n *fakeNode) IsCandidate() bool                              { return n.candidate }
func (n *fakeNode) Leads(raft.ServerID) bool                       { return n.leads.Load() }
func (n *fakeNode) VotesUnder(leader raft.ServerID) bool           { return leader == "leader" }
func (n *fakeNode) SuspectedLeader() raft.ServerAddress            { return n.suspected }
func (n *fakeNode) VoterID(candidate []byte) []byte                { return candidate }
func (n *fakeNode) SnapshotIndex() uint64                          { return n.snapshot }
func (n *fakeNode) HasEntry(index, _ uint64) bool                  { return index <= n.snapshot }
func (n *fakeNode) WaitDurable(uint64, <-chan struct{}) error      { return nil }
func (n *fakeNode) WithoutOwnSnapshot(_ <-chan struct{}, f func()) { f() }
func (n *fakeNode) TrackReceive(r io.Reader) io.Reader             { return r }
func (n *fakeNode) CheckConfiguration()                            {}

// transport returns the node's Transport over network, which may be nil.
func (n *fakeNode) transport(network *raft.NetworkTransport, done <-chan struct{}) *Transport {
	return wrap(network, Timeouts{Heartbeat: defaultHeartbeatTimeout, RPC: time.Hour}, done, n, n)
}

// fakeHandler gives empty responses.
type fakeHandler struct {
	t                testing.TB
	listed, reported map[string][]string
}

func (fakeHandler) Probe() ProbeResponse { return ProbeResponse{} }

func (fakeHandler) Join(context.Context, serverid.Name, JoinRequest) JoinResponse {
	return JoinResponse{}
}

func (h fakeHandler) Forward(_ context.Context, _ serverid.Name, req json.RawMessage) ForwardResponse {
	if !json.Valid(req) {
		h.t.Errorf("forwarded invalid JSON: %q", req)
	}
	return ForwardResponse{}
}

func (fakeHandler) Advertised(serverid.Name, string) {}

func (h fakeHandler) Hosts(node string) (listed, reported []string) {
	return h.listed[node], h.reported[node]
}

// testStream is a Stream that has not been started.
type testStream struct {
	*Stream
	mu  sync.Mutex
	log strings.Builder
}

func (s *testStream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func (s *testStream) logged(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(s.log.String(), text)
}

// newTestStream returns a stream on the network of the test's bubble.
func newTestStream(t testing.TB, self serverid.Name, cluster string, id serverid.ClusterID) *testStream {
	t.Helper()
	return newStreamOn(t, bubble.Network(t), self, cluster, id)
}

func newStreamOn(t testing.TB, network *memnet.Network, self serverid.Name, cluster string, id serverid.ClusterID) *testStream {
	t.Helper()
	host := network.Host(bubble.Loopback)
	ln, err := host.Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	dialer := tcp.NewDialer(time.Second)
	dialer.Connect = host.Dial
	s := &testStream{}
	s.Stream = NewStream(Config{
		Self: self, ClusterName: cluster, ClusterID: func() serverid.ClusterID { return id }, Addr: ln.Addr().String(),
		Listener: ln, Dialer: dialer, MaxConns: defaultMaxConns,
		Ping:    func(req json.RawMessage) any { return req },
		Handler: fakeHandler{t: t}, Logger: slog.New(slog.NewTextHandler(s, nil)),
	})
	t.Cleanup(func() { _ = s.Close(); s.Wait() })
	return s
}

// n1 is the server under test, and n2 a peer of it.
var n1, n2 = serverid.Name{Node: "n1", Incarnation: 7}, serverid.Name{Node: "n2", Incarnation: 1}
