package admin

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// After rejecting a header, net/http waits half a second for the client to read the response.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// site is a Server with a fake node, a fake front end and a real lock table.
type site struct {
	t       testing.TB
	node    *fakeNode
	clients *fakeClients
	table   *fsm.Table
	reg     *prometheus.Registry
	srv     *Server
	index   uint64
}

func newSite(t testing.TB) *site {
	s := &site{
		t: t, table: seeded.NewTable(), reg: prometheus.NewRegistry(),
		node: &fakeNode{status: cluster.Status{
			NodeID: "n1", Incarnation: "00000000000000a1", ClusterName: "prod", ClusterID: "0011",
			Role: cluster.RoleLeader, Term: 3, LeaderID: "n1", LeaderClientAddr: "10.0.0.1:7420", LeaderAdminAddr: "10.0.0.1:7422",
			AppliedIndex: 41, CommitIndex: 42, LastIndex: 43, Epoch: 7, Clock: 90500 * time.Millisecond,
			Members: []cluster.Member{
				{NodeID: "n1", Incarnation: "00000000000000a1", PeerAddr: "10.0.0.1:7421", Voter: true},
				{NodeID: "n2", Incarnation: "00000000000000b2", PeerAddr: "10.0.0.2:7421"},
			},
		}},
		clients: &fakeClients{stats: frontend.Stats{
			Sessions: 5, Waiters: 4, Watchers: 8, Queue: 3, SessionsAccepted: 20, SessionsTurnedAway: 2, Acquires: 100, Queued: 21,
			Granted: 61, Timeouts: 12, Busy: 13, Moved: 14, Refused: 15, Released: 16, Kept: 17, NotHeld: 18, Expired: 19,
			Orphans: 1, Unknown: 6, Entries: 70, EntryOps: 140, WaitedMS: 2500, Committing: 350 * time.Millisecond,
		}},
	}
	files := clientPort(t)
	srv, err := New(Config{
		Node: s.node, Clients: s.clients, Monitor: fakeMonitor{files}, Locks: s.table, Registry: s.reg, Version: "v1.2.3", Files: files,
	})
	if err != nil {
		t.Fatal(err)
	}
	s.srv = srv
	s.apply(0, fsm.Op{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1", TokenFloor: 1 << 52}})
	return s
}

func (s *site) apply(stamp time.Duration, ops ...fsm.Op) {
	s.t.Helper()
	e := fsm.Entry{Epoch: 1, Stamp: stamp, Ops: ops}
	if ops[0].Kind == fsm.KindTakeover {
		e.Epoch = 0
	}
	raw, err := fsm.AppendEntry(nil, &e)
	if err != nil {
		s.t.Fatal(err)
	}
	s.index++
	if r := s.table.Apply(s.index, raw); r.Err != nil || r.Stale {
		s.t.Fatalf("entry %d: %+v", s.index, r)
	}
}

func (s *site) grant(stamp time.Duration, key string, lease time.Duration) {
	s.apply(stamp, fsm.Op{Kind: fsm.KindGrant, Key: key, Owner: 1<<63 + 1, Lease: lease, Label: "web/<7>", Addr: "10.1.1.1:4000"})
}

// localRequest returns a request from the node's own machine.
func localRequest(method, target string, body io.Reader) *http.Request {
	r := httptest.NewRequest(method, target, body)
	r.RemoteAddr = here
	return r
}

func (s *site) do(method, target string) (int, string, http.Header) {
	s.t.Helper()
	rec := httptest.NewRecorder()
	s.srv.Handler.ServeHTTP(rec, localRequest(method, target, nil))
	body, err := io.ReadAll(rec.Result().Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return rec.Code, string(body), rec.Result().Header
}

func (s *site) get(target string, want int) string {
	s.t.Helper()
	code, body, _ := s.do(http.MethodGet, target)
	if code != want {
		s.t.Fatalf("GET %s: %d, want %d\n%s", target, code, want, body)
	}
	return body
}

func (s *site) list(target string) (l adminapi.LockList) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.get(target, http.StatusOK)), &l); err != nil {
		s.t.Fatal(err)
	}
	return l
}

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Fatalf("%s differs (go test -update rewrites it); got:\n%s", path, got)
	}
}

func TestStatusGolden(t *testing.T) {
	s := newSite(t)
	s.grant(0, "a", time.Second)
	golden(t, "status_leader.json", s.get("/v1/status", http.StatusOK))

	s = newSite(t)
	s.node.status = cluster.Status{NodeID: "n3", Role: cluster.RoleForming, LastContact: -1, Waiting: "n1, n2"}
	s.node.ready = errors.New("not a member of a cluster yet: waiting for n1, n2")
	golden(t, "status_forming.json", s.get("/v1/status", http.StatusOK))
}

// An operator who reads that grants are paused must be able to rely on it.
func TestOnlyMembersReportThePause(t *testing.T) {
	for role, want := range map[cluster.Role]bool{
		cluster.RoleLeader: true, cluster.RoleFollower: true, cluster.RoleCandidate: true, cluster.RoleSuperseded: false, cluster.RoleRemoved: false,
	} {
		s := newSite(t)
		s.node.status.Role = role
		s.clients.stats.PauseLeft = time.Hour
		if got := strings.Contains(string(s.get("/v1/status", http.StatusOK)), "grants no new locks"); got != want {
			t.Errorf("%s: warns of the pause: %v, want %v", role, got, want)
		}
	}
}

func TestLocksGolden(t *testing.T) {
	s := newSite(t)
	s.grant(0, "jobs/b", 10*time.Second)
	s.grant(1500*time.Microsecond, "jobs/a", 2*time.Second)
	s.grant(1500*time.Microsecond, "other", 2*time.Second)
	s.clients.waiters = map[string]int{"jobs/b": 2}
	golden(t, "locks_leader.json", s.get("/v1/locks?prefix=jobs/", http.StatusOK))

	s.node.status.Role = cluster.RoleFollower
	s.node.status.LeaderAdminAddr = "10.0.0.2:7422"
	s.clients.asked = nil
	golden(t, "locks_follower.json", s.get("/v1/locks?prefix=jobs/", http.StatusOK))
	if s.clients.asked != nil {
		t.Fatal("a follower queried its wait queues")
	}
	golden(t, "locks_none.json", s.get("/v1/locks?prefix=nothing", http.StatusOK))
}

func TestLocksPages(t *testing.T) {
	s := newSite(t)
	for i := range 250 {
		s.grant(0, fmt.Sprintf("k%03d", (i*97)%250), 100*time.Second)
	}
	if l := s.list("/v1/locks"); len(l.Locks) != 100 || l.Total != 250 || !l.Truncated {
		t.Fatalf("default page: %d of %d, truncated %v", len(l.Locks), l.Total, l.Truncated)
	}
	after, seen := "", 0
	for {
		l := s.list("/v1/locks?limit=60&after=" + after)
		for _, lock := range l.Locks {
			if want := fmt.Sprintf("k%03d", seen); lock.Key != want {
				t.Fatalf("key %d is %s, want %s", seen, lock.Key, want)
			}
			seen++
			after = lock.Key
		}
		if !l.Truncated {
			break
		}
	}
	if seen != 250 {
		t.Fatalf("pages hold %d locks, want 250", seen)
	}
}

// A lease that has expired on the cluster clock is omitted, even before the entry that removes it.
func TestLocksOmitExpiredLeases(t *testing.T) {
	s := newSite(t)
	s.grant(0, "over", time.Second)
	s.grant(time.Second, "held", time.Second)
	if l := s.list("/v1/locks"); len(l.Locks) != 1 || l.Locks[0].Key != "held" || l.Total != 1 {
		t.Fatalf("got %+v", l)
	}
}

func TestProbes(t *testing.T) {
	s := newSite(t)
	for _, path := range []string{"/livez", "/readyz"} {
		if body := s.get(path, http.StatusOK); body != "ok\n" {
			t.Fatalf("%s: %q", path, body)
		}
	}
	// Without a leader a node is alive but not ready.
	s.node.ready = errors.New("no leader is known")
	s.get("/livez", http.StatusOK)
	if err := s.srv.Live(); err != nil {
		t.Fatal(err)
	}
	if body := s.get("/readyz", http.StatusServiceUnavailable); body != "not ready\n" {
		t.Fatalf("%q", body)
	}
	if body := s.get("/readyz?verbose", http.StatusServiceUnavailable); body != "[-] cluster: no leader is known\n[+] clients: ok\nnot ready\n" {
		t.Fatalf("%q", body)
	}
	s.clients.alive = errors.New("has not answered for 2s")
	if body := s.get("/livez?verbose", http.StatusServiceUnavailable); body != "[+] node: ok\n[-] clients: has not answered for 2s\nnot alive\n" {
		t.Fatalf("%q", body)
	}
	if err := s.srv.Live(); !errors.Is(err, s.clients.alive) {
		t.Fatal(err)
	}
	s.clients.alive, s.node.live = nil, errors.New("disk\nfailed")
	if err := s.srv.Live(); !errors.Is(err, s.node.live) {
		t.Fatal(err)
	}
	if body := s.get("/livez?verbose", http.StatusServiceUnavailable); !strings.HasPrefix(body, "[-] node: disk; failed\n") {
		t.Fatalf("%q", body)
	}
}

// Nodes with the same locks have the same digest, and different locks give a different one.
func TestDigest(t *testing.T) {
	digest := func(keys ...string) (d adminapi.Digest) {
		s := newSite(t)
		for _, key := range keys {
			s.grant(0, key, 100*time.Second)
		}
		if err := json.Unmarshal([]byte(s.get("/v1/digest", http.StatusOK)), &d); err != nil {
			t.Fatal(err)
		}
		return d
	}
	one, same, other := digest("a", "b"), digest("a", "b"), digest("a", "c")
	if one != same || len(one.Digest) != 16 || one.AppliedIndex == 0 {
		t.Errorf("same locks: got %+v and %+v", one, same)
	}
	if one.Digest == other.Digest || one.AppliedIndex != other.AppliedIndex {
		t.Errorf("different locks: got %+v and %+v", one, other)
	}
}

func TestDigestShowsADivergedConfiguration(t *testing.T) {
	digest := func(change func(*cluster.Status)) (d adminapi.Digest) {
		s := newSite(t)
		change(&s.node.status)
		if err := json.Unmarshal([]byte(s.get("/v1/digest", http.StatusOK)), &d); err != nil {
			t.Fatal(err)
		}
		return d
	}
	want := digest(func(*cluster.Status) {})
	for name, change := range map[string]func(*cluster.Status){
		"member missing":      func(s *cluster.Status) { s.Members = s.Members[:1] },
		"another voter":       func(s *cluster.Status) { s.Members[1].Voter = true },
		"another incarnation": func(s *cluster.Status) { s.Members[1].Incarnation = "00000000000000b3" },
	} {
		if got := digest(change); got.Configuration == want.Configuration || got.Digest != want.Digest {
			t.Errorf("%s: %+v, before %+v", name, got, want)
		}
	}
}
