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

// TestMixedVersions takes one cluster from the last release to this version and back, and then past the
// first use of a feature that the release cannot read. One lock is held throughout.
func TestMixedVersions(t *testing.T) {
	t.Parallel()
	m := &mixed{t: t, old: releasedBinary(t)}
	m.c = New(t, 3, "--snapshot-threshold", "32", "--snapshot-interval", "200ms")
	for _, n := range m.c.Nodes {
		n.Program = m.old
	}
	m.c.Start()
	m.token = m.c.WaitReady().Dial().Lock("held", 255)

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

// checkClient requires that this version's client gets plain locks, and that no extended request is executed.
func (m *mixed) checkClient(endpoints string, options ...client.Option) *client.Client {
	m.t.Helper()
	ctx := m.t.Context()
	cl, err := client.Open(ctx, strings.Split(endpoints, ","), options...)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(cl.Close)
	for name, option := range map[string]client.AcquireOption{
		"limit": client.WithLimit(2), "shared": client.WithShared(), "value": client.WithValue("v"), "lease": client.WithLease(time.Hour),
	} {
		if _, err := cl.Acquire(ctx, "new", option); !errors.Is(err, client.ErrUnsupported) || errors.Is(err, client.ErrIndeterminate) {
			m.t.Errorf("acquire with %s: %v, want ErrUnsupported", name, err)
		}
	}
	if err := cl.ReleaseTokenAfter(ctx, "held", m.token, time.Minute); !errors.Is(err, client.ErrUnsupported) {
		m.t.Errorf("delayed release: %v, want ErrUnsupported", err)
	}
	if s := m.c.Query("new"); s.Token != 0 || s.Waiters != 0 {
		m.t.Errorf("an unsupported acquire left token %d and %d waiters", s.Token, s.Waiters)
	}
	lock, err := cl.Acquire(ctx, "plain")
	if err == nil {
		err = errors.Join(lock.Keep(ctx), lock.Release(ctx))
	}
	if err != nil {
		m.t.Fatalf("plain lock: %v", err)
	}
	return cl
}

func (m *mixed) newClientWithOldCluster() {
	cl := m.checkClient(m.c.Endpoints())
	if _, err := cl.Holders(m.t.Context(), "held"); !errors.Is(err, client.ErrUnsupported) {
		m.t.Errorf("holders: %v, want ErrUnsupported", err)
	}
	if info := cl.Cluster(); info != (client.ClusterInfo{}) {
		m.t.Errorf("the release has no identity to report, but the client has %+v", info)
	}
}

func (m *mixed) newFollowerRedirectsToOldLeader() {
	follower := m.c.Others(m.c.WaitReady())[0]
	m.restart("", follower)
	m.awaitOldest(wire.Version, follower)
	if m.c.WaitReady() == follower {
		m.t.Fatal("the upgraded node took the leadership")
	}
	m.checkClient(follower.Client, client.WithClusterName(m.c.Name))
}

func (m *mixed) newLeaderWaitsForLastMember() {
	last := m.c.WaitReady()
	leader, second := m.c.Others(last)[0], m.c.Others(last)[1]
	m.restart("", second)
	m.c.operate("leader", "transfer", leader.ID)
	m.c.WaitReady()
	m.checkRefusedFor(last)
	m.checkClient(m.c.Endpoints())
	m.waitAndWatch()

	m.restart("", last)
	m.awaitOldest(wire.Version2, m.c.Nodes...)
}

// checkRefusedFor requires the leader to refuse every kind of extended operation because of one member.
func (m *mixed) checkRefusedFor(member *Node) {
	m.t.Helper()
	conn, _ := m.c.WaitReady().dial2(m.t)
	defer conn.Close()
	for _, req := range []wire.Request{
		{Op: wire.OpAcquireExt, Limit: 2, LeaseMS: 10_000, Text: []byte("new")},
		{Op: wire.OpAcquireExt, Limit: 1, LeaseMS: 1500, Text: []byte("new")},
		{Op: wire.OpAcquireExt, Limit: 1, LeaseMS: 10_000, Value: []byte("v"), WaitMS: 60_000, Text: []byte("held")},
		{Op: wire.OpKeepExt, Token: m.token, LeaseMS: 256_000, Text: []byte("held")},
		{Op: wire.OpReleaseAfter, Token: m.token, DelayMS: 1000, Text: []byte("held")},
	} {
		if r := conn.Ask(req); r.Op != wire.OpRefused || r.Code != wire.CodeUnsupported || !strings.Contains(r.Text, "member "+member.ID) {
			m.t.Errorf("%+v: reply %v, code %d, %q", req, r, r.Code, r.Text)
		}
	}
}

// waitAndWatch uses the requests of version 2 that need no new kind of log entry.
func (m *mixed) waitAndWatch() {
	m.t.Helper()
	conn, _ := m.c.WaitReady().dial2(m.t)
	defer conn.Close()
	key, waiter, watcher := []byte("queue"), NewOwner(), NewOwner()
	first := conn.Lock("queue", 200)
	page := conn.Ask(wire.Request{Op: wire.OpHolders, Text: key})
	conn.Send(
		wire.Request{Op: wire.OpAcquireExt, Owner: waiter, Limit: 1, LeaseMS: 200_000, WaitMS: wire.MaxWaitMS, WaitedMS: 5, Text: key},
		wire.Request{Op: wire.OpHolders, Owner: watcher, HoldersVersion: page.HoldersVersion, WaitMS: wire.MaxWaitMS, Text: key},
	)
	conn.Quiet()
	m.c.Ask(wire.Request{Op: wire.OpRelease, Token: first, Text: key})
	replies := map[uint64]Reply{}
	for range 2 {
		r := conn.Next()
		replies[r.Owner] = r
	}
	if replies[waiter].Op != wire.OpGranted || replies[watcher].Op != wire.OpPage {
		m.t.Fatalf("the waiter got %v and the watcher %v", replies[waiter], replies[watcher])
	}
	token := replies[waiter].Token
	if r := conn.Ask(wire.Request{Op: wire.OpKeepExt, Token: token, LeaseMS: 255_000, Text: key}); r.Op != wire.OpKept {
		m.t.Errorf("renewal for whole seconds: %v %q", r, r.Text)
	}
	if r := conn.Ask(wire.Request{Op: wire.OpReleaseAfter, Token: token, Text: key}); r.Op != wire.OpReleased {
		m.t.Errorf("release without a delay: %v %q", r, r.Text)
	}
}

// downgrade returns to the release, which must read this version's log, snapshots and backup.
func (m *mixed) downgrade() {
	m.waitAndWatch()
	m.c.awaitSnapshots()
	file := filepath.Join(m.t.TempDir(), "backup.tar")
	m.c.operate("snapshot", "save", file)
	m.c.runReleased(0, "snapshot", "inspect", file)
	m.waitAndWatch() // once more, for the log after the snapshot

	leader := m.c.WaitReady()
	followers := m.c.Others(leader)
	m.restart(m.old, followers[0])
	m.awaitOldest(wire.Version, leader, followers[1])
	m.checkRefusedFor(followers[0])
	m.restart(m.old, followers[1], leader)
	m.c.runReleased(0, "snapshot", "restore", file)
	m.c.WaitReady()
}

func (m *mixed) firstUseAfterLeaderDied() {
	m.restart("", m.c.Nodes...)
	m.awaitOldest(wire.Version2, m.c.Nodes...)
	dead := m.c.WaitReady()
	dead.Kill()
	conn, _ := m.c.WaitReady().dial2(m.t)
	conn.acquireExt(wire.Request{Limit: 2, LeaseMS: 3_600_000, Text: []byte("pool")})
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

// TestReleasedClient runs the release's commands, and so its Go client, against this version.
func TestReleasedClient(t *testing.T) {
	t.Parallel()
	releasedBinary(t)
	c := Start(t, 3)
	leader := c.WaitReady()
	conn, _ := leader.dial2(t)
	pool := wire.Request{Limit: 2, LeaseMS: 3_600_000, Value: []byte("v"), Text: []byte("pool")}
	oldest := conn.acquireExt(pool) // the first request of a new cluster
	newest := conn.acquireExt(pool)

	viaFollower := "--endpoints=" + c.Others(leader)[0].Client
	if out := c.runReleased(0, "lock", viaFollower, "job", "--", "sh", "-c", "echo $HOLDFAST_TOKEN"); strings.TrimSpace(out) != fmt.Sprint(newest+1) {
		t.Errorf("token %q after %d", out, newest)
	}
	if out := c.runReleased(0, "query", "pool", "-o", "json"); !strings.Contains(out, fmt.Sprintf(`"%d"`, oldest)) {
		t.Errorf("query does not report the oldest holder, %d:\n%s", oldest, out)
	}
	c.runReleased(0, "keep", "pool", fmt.Sprint(newest), "--lease", "200s")
	c.runReleased(0, "release", "pool", fmt.Sprint(oldest))
	c.runReleased(75, "lock", "pool", "--wait", "0", "--", "true") // a free slot is not an exclusive lock
	for _, args := range [][]string{{"ping"}, {"status"}, {"locks"}, {"member", "list"}} {
		c.runReleased(0, args...)
	}
	if out := c.runReleased(70, "snapshot", "save", filepath.Join(t.TempDir(), "backup.tar")); !strings.Contains(out, "newer holdfast") {
		t.Errorf("saving a backup that it cannot verify: %s", out)
	}
	c.runReleased(0, "release", "pool", fmt.Sprint(newest))
	c.runReleased(0, "lock", "pool", "--wait", "0", "--", "true")
}

// runReleased runs a command of the last release and checks its exit code. It returns standard output after
// a success, and otherwise standard error.
func (c *Cluster) runReleased(code int, args ...string) string {
	c.t.Helper()
	p := StartProcess(c.t, c.cliEnv(), releasedBinary(c.t), args...)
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
	conn, index := leader.Dial(), leader.status().LastIndex
	defer conn.Close()
	for _, n := range c.Nodes {
		Eventually(c.t, func() error {
			if newestSnapshot(n) >= index {
				return nil
			}
			conn.Release("filler", conn.Lock("filler", 10))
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
