//go:build integration

package clustertest

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestMixedVersions takes one cluster from the release without protocol 2 to this version and back, and then past the
// first use of a feature that the release cannot read. One lock is held throughout.
func TestMixedVersions(t *testing.T) {
	t.Parallel()
	m := &mixed{t: t, old: releasedBinary(t)}
	m.c = New(t, 3, "--snapshot-threshold", "32", "--snapshot-interval", "200ms")
	for _, n := range m.c.Nodes {
		n.Program = m.old
	}
	m.c.Start()
	m.last = m.c.WaitReady()
	m.first, m.second = m.c.Others(m.last)[0], m.c.Others(m.last)[1]
	m.token = m.c.Obtain("held", 255)

	for _, step := range []func(){
		m.newClientWithOldCluster, m.newFollowerRedirectsToOldLeader, m.newLeaderWaitsForLastMember,
		m.downgrade, m.firstUseAfterLeaderDied, m.oldReleaseStaysOut,
	} {
		step()
		if r := m.c.Ask(wire.Request{Op: wire.OpKeep, Token: m.token, Lease: 255, Text: []byte("held")}); r.Op != wire.OpKept {
			t.Fatalf("renewal of the lock from before the upgrade: %v", r)
		}
	}
	sameState(t, m.c)
}

type mixed struct {
	t     *testing.T
	c     *Cluster
	old   string // the released program
	token uint64 // of the key "held"

	first, second, last *Node // in the order of their first upgrade
}

// restart runs each node in turn on a program; "" is this version.
func (m *mixed) restart(program string, nodes ...*Node) {
	m.t.Helper()
	for _, n := range nodes {
		n.Stop()
		n.Program = program
		n.Start()
		m.c.WaitReady()
	}
}

// awaitOldest waits until the nodes' welcome names the given version as the cluster's lowest.
func (m *mixed) awaitOldest(version uint8, nodes ...*Node) {
	m.t.Helper()
	for _, n := range nodes {
		Eventually(m.t, func() error {
			conn, welcome := n.dial2(m.t)
			defer conn.Close()
			if welcome.Version != version {
				return fmt.Errorf("%s reports version %d, want %d", n.ID, welcome.Version, version)
			}
			return nil
		})
	}
}

// awaitReports waits until the nodes know that every member has this version. A welcome cannot show that: it
// names version 2 also if a member has not reported yet.
func (m *mixed) awaitReports() {
	m.t.Helper()
	m.c.awaitProtocol2()
	m.awaitOldest(wire.Version2, m.c.Nodes...)
}

// checkClient requires that this version's client gets plain locks, and that no extended request is executed.
func (m *mixed) checkClient(t testing.TB, endpoints string, options ...client.Option) *client.Client {
	t.Helper()
	ctx := t.Context()
	cl, err := client.Open(ctx, strings.Split(endpoints, ","), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	for name, option := range map[string]client.AcquireOption{
		"limit": client.WithLimit(2), "shared": client.WithShared(), "value": client.WithValue("v"), "lease": client.WithLease(time.Hour),
	} {
		if _, err := cl.Acquire(ctx, "new", option); !errors.Is(err, client.ErrUnsupported) || errors.Is(err, client.ErrIndeterminate) {
			t.Errorf("acquire with %s: %v, want ErrUnsupported", name, err)
		}
	}
	if err := cl.ReleaseTokenAfter(ctx, "held", m.token, time.Minute); !errors.Is(err, client.ErrUnsupported) {
		t.Errorf("delayed release: %v, want ErrUnsupported", err)
	}
	if s := m.c.Query("new"); s.Token != 0 || s.Waiters != 0 {
		t.Errorf("an unsupported acquire left token %d and %d waiters", s.Token, s.Waiters)
	}
	lock, err := cl.Acquire(ctx, freshKey("plain"))
	if err == nil {
		err = errors.Join(lock.Keep(ctx), lock.Release(ctx))
	}
	if err != nil {
		t.Fatalf("plain lock: %v", err)
	}
	return cl
}

func (m *mixed) newClientWithOldCluster() {
	cl := m.checkClient(m.t, m.c.Endpoints())
	if _, err := cl.Holders(m.t.Context(), "held"); !errors.Is(err, client.ErrUnsupported) {
		m.t.Errorf("holders: %v, want ErrUnsupported", err)
	}
	if info := cl.Cluster(); info != (client.ClusterInfo{}) {
		m.t.Errorf("the release has no identity to report, but the client has %+v", info)
	}
}

func (m *mixed) newFollowerRedirectsToOldLeader() {
	m.restart("", m.first)
	m.awaitOldest(wire.Version, m.first)
	m.c.promote(m.last)
	m.checkClient(m.t, m.first.Client, client.WithClusterName(m.c.Name))
}

func (m *mixed) newLeaderWaitsForLastMember() {
	m.restart("", m.second)
	m.c.promote(m.first)
	m.checkRefusedFor(m.t, m.first, m.last)
	m.checkClient(m.t, m.c.Endpoints())
	waitAndWatch(m.t, m.first)

	m.restart("", m.last)
	m.awaitReports()
}

// checkRefusedFor requires the leader to refuse every kind of extended operation because of one member.
func (m *mixed) checkRefusedFor(t testing.TB, leader, member *Node) {
	t.Helper()
	Eventually(t, func() error { // another member's report of its upgrade may still be in flight
		if problem := leader.status().Protocol2Problem; !strings.Contains(problem, "member "+member.ID) {
			return fmt.Errorf("the leader's status does not name %s: %q", member.ID, problem)
		}
		return nil
	})
	conn, _ := leader.dial2(t)
	defer conn.Close()
	for _, req := range []wire.Request{
		{Op: wire.OpAcquireExt, Limit: 2, LeaseMS: 10_000, Text: []byte("new")},
		{Op: wire.OpAcquireExt, Limit: 1, LeaseMS: 1500, Text: []byte("new")},
		{Op: wire.OpAcquireExt, Limit: 1, LeaseMS: 10_000, Value: []byte("v"), WaitMS: 60_000, Text: []byte("held")},
		{Op: wire.OpKeepExt, Token: m.token, LeaseMS: 256_000, Text: []byte("held")},
		{Op: wire.OpReleaseAfter, Token: m.token, DelayMS: 1000, Text: []byte("held")},
	} {
		if r := conn.Ask(req); r.Op != wire.OpRefused || r.Code != wire.CodeUnsupported || !strings.Contains(r.Text, "member "+member.ID) {
			t.Errorf("%+v: reply %v, code %d, %q", req, r, r.Code, r.Text)
		}
	}
}

// waitAndWatch uses the requests of version 2 that need no new kind of log entry.
func waitAndWatch(t testing.TB, leader *Node) {
	t.Helper()
	conn, _ := leader.dial2(t)
	defer conn.Close()
	key, waiter, watcher := []byte(freshKey("queue")), NewOwner(), NewOwner()
	first := conn.Lock(string(key), 200)
	page := conn.Ask(wire.Request{Op: wire.OpHolders, Text: key})
	conn.Send(
		wire.Request{Op: wire.OpAcquireExt, Owner: waiter, Limit: 1, LeaseMS: 200_000, WaitMS: wire.MaxWaitMS, WaitedMS: 5, Text: key},
		wire.Request{Op: wire.OpHolders, Owner: watcher, HoldersVersion: page.HoldersVersion, WaitMS: wire.MaxWaitMS, Text: key},
	)
	conn.Quiet()
	leader.Dial().Release(string(key), first)
	replies := map[uint64]Reply{}
	for range 2 {
		r := conn.Next()
		replies[r.Owner] = r
	}
	if replies[waiter].Op != wire.OpGranted || replies[watcher].Op != wire.OpPage {
		t.Fatalf("the waiter got %v and the watcher %v", replies[waiter], replies[watcher])
	}
	token := replies[waiter].Token
	if r := conn.Ask(wire.Request{Op: wire.OpKeepExt, Token: token, LeaseMS: 255_000, Text: key}); r.Op != wire.OpKept {
		t.Errorf("renewal for whole seconds: %v %q", r, r.Text)
	}
	if r := conn.Ask(wire.Request{Op: wire.OpReleaseAfter, Token: token, Text: key}); r.Op != wire.OpReleased {
		t.Errorf("release without a delay: %v %q", r, r.Text)
	}
}

// downgrade returns to the release, which must read this version's log, snapshots and backup.
func (m *mixed) downgrade() {
	waitAndWatch(m.t, m.c.WaitReady())
	m.c.awaitSnapshots()
	file := filepath.Join(m.t.TempDir(), "backup.tar")
	m.c.WaitReady()
	m.c.operate("snapshot", "save", file)
	m.c.runProgram(m.old, 0, "snapshot", "inspect", file)
	waitAndWatch(m.t, m.c.WaitReady()) // once more, for the log after the snapshot

	leader := m.c.WaitReady()
	followers := m.c.Others(leader)
	m.restart(m.old, followers[0])
	m.awaitOldest(wire.Version, leader, followers[1])
	m.c.promote(leader)
	m.checkRefusedFor(m.t, leader, followers[0])
	m.restart(m.old, followers[1], leader)
	m.c.WaitReady()
	m.c.runProgram(m.old, 0, "snapshot", "restore", file)
	m.c.WaitReady()
}

func (m *mixed) firstUseAfterLeaderDied() {
	m.restart("", m.c.Nodes...)
	m.awaitReports()
	dead := m.c.WaitReady()
	dead.Kill()
	conn, _ := m.c.WaitReady().dial2(m.t)
	conn.acquireExt(wire.Request{Limit: 2, LeaseMS: 3_600_000, Text: []byte(freshKey("pool"))})
	dead.Start()
	m.c.WaitReady()
	m.c.WaitApplied(dead)
}

// oldReleaseStaysOut starts the release on an extended log, on an extended snapshot, and with no data.
func (m *mixed) oldReleaseStaysOut() {
	n := m.c.Others(m.c.WaitReady())[0]
	for _, prepare := range []func(){func() {}, m.c.awaitSnapshots} {
		prepare()
		n.Stop()
		n.Program = m.old
		refuses(m.t, n, "written by a newer holdfast: start that version")
		n.Program = ""
		n.Start()
		m.c.WaitReady()
	}

	n.Stop()
	n.WipeDisk()
	n.Program = m.old
	n.Start()
	want := "node " + n.ID + " runs an older release"
	Eventually(m.t, func() error {
		if s := n.status(); !strings.Contains(s.NotReady, want) || !strings.Contains(m.c.WaitLeader().Log(), want) {
			return fmt.Errorf("the leader or the joiner does not say %q; the joiner is %s: %s", want, s.Role, s.NotReady)
		}
		return nil
	})
	m.restart("", n)
	m.c.WaitVoters("n1 n2 n3")
}

// TestReleasedClient runs the last release's commands, and so its Go client, against this version.
func TestReleasedClient(t *testing.T) {
	t.Parallel()
	old := lastRelease(t).binary(t) // first, because a build must not delay the running nodes
	c := Start(t, 3)
	leader := c.WaitReady()
	conn, _ := leader.dial2(t)
	pool := freshKey("pool")
	req := wire.Request{Limit: 2, LeaseMS: 3_600_000, Value: []byte("v"), Text: []byte(pool)}
	oldest := conn.acquireExt(req) // the first request of a new cluster
	newest := conn.acquireExt(req)

	viaFollower := "--endpoints=" + c.Others(leader)[0].Client
	if out := c.runProgram(old, 0, "lock", viaFollower, freshKey("job"), "--", "sh", "-c", "echo $HOLDFAST_TOKEN"); strings.TrimSpace(out) != fmt.Sprint(newest+1) {
		t.Errorf("token %q after %d", out, newest)
	}
	if out := c.runProgram(old, 0, "query", pool, "-o", "json"); !strings.Contains(out, fmt.Sprintf(`"%d"`, oldest)) {
		t.Errorf("query does not report the oldest holder, %d:\n%s", oldest, out)
	}
	c.runProgram(old, 0, "keep", pool, fmt.Sprint(newest), "--lease", "200s")
	c.runProgram(old, 0, "release", pool, fmt.Sprint(oldest))
	c.runProgram(old, 75, "lock", pool, "--wait", "0", "--", "true") // a free slot is not an exclusive lock
	for _, args := range [][]string{{"ping"}, {"status"}, {"locks"}, {"member", "list"}} {
		c.runProgram(old, 0, args...)
	}
	file := filepath.Join(t.TempDir(), "backup.tar")
	useReleasedVersion2(t, c, old, pool)
	c.runProgram(old, 0, "snapshot", "save", file)
	c.runProgram(old, 0, "release", pool, fmt.Sprint(newest))
	c.runProgram(old, 0, "lock", pool, "--wait", "0", "--", "true")
}

// useReleasedVersion2 needs a semaphore of two whose slot 0 is free.
func useReleasedVersion2(t testing.TB, c *Cluster, old, pool string) {
	if out := c.runProgram(old, 0, "lock", pool, "--limit", "2", "--value", "second", "--", old, "query", pool); !strings.Contains(out, "second") {
		t.Errorf("query does not report the value:\n%s", out)
	}
	read, once := freshKey("read"), freshKey("once")
	c.runProgram(old, 0, "acquire", read, "--shared", "--lease", "1h")
	c.runProgram(old, 0, "lock", read, "--shared", "--wait", "1h", "--", "true")
	c.runProgram(old, 0, "lock", once, "--at-least", "1h", "--cluster-name", c.Name, "--", "true")
	c.runProgram(old, 75, "lock", once, "--wait", "0", "--", "true")
}

// runProgram runs a command of a release and checks its exit code. It returns standard output after
// a success, and otherwise standard error.
func (c *Cluster) runProgram(program string, code int, args ...string) string {
	c.t.Helper()
	p := StartProcess(c.t, c.cliEnv(), program, args...)
	if got := p.Wait(Patience); got != code {
		c.t.Fatalf("released holdfast %s: exit code %d, want %d\n%s", strings.Join(args, " "), got, code, p.Err)
	}
	if code != 0 {
		return p.Err.String()
	}
	return p.Out.String()
}

// awaitSnapshots commits plain entries until every node has a snapshot of the current state. The nodes need
// a low --snapshot-threshold.
func (c *Cluster) awaitSnapshots() {
	c.t.Helper()
	leader := c.WaitReady()
	conn, index, key := leader.Dial(), leader.status().LastIndex, freshKey("filler")
	defer conn.Close()
	for _, n := range c.Nodes {
		Eventually(c.t, func() error {
			if newestSnapshot(n) >= index {
				return nil
			}
			conn.Release(key, conn.Lock(key, 10))
			return fmt.Errorf("%s has no snapshot at index %d", n.ID, index)
		})
	}
}

// acquireExt sends an extended acquire that must be granted at once, and returns the token.
func (c *Conn) acquireExt(req wire.Request) uint64 {
	c.t.Helper()
	req.Op = wire.OpAcquireExt
	return c.answer(req, wire.OpGranted).Token
}
