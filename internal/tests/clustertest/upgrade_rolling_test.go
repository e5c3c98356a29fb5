//go:build integration

package clustertest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// upgradeTrailingLogs is small enough for a stopped node to fall behind the log within seconds.
	upgradeTrailingLogs = 64
	// upgradePhaseEntries is how many log entries each mix of versions replicates undisturbed.
	upgradePhaseEntries = 100
	// Log lines allowed per node: while nothing changes, and for a restart or a leadership transfer.
	// A line per AppendEntries RPC exceeds the first bound.
	maxSteadyLines, maxStepLines = 3, 30
)

// TestRollingUpgrade upgrades a loaded cluster from the last release, one node at a time. Each
// version leads two followers of the other, sends it a snapshot and transfers leadership to it.
// The load uses every kind of lock.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	r := lastRelease(t)
	for _, store := range []string{"wal", "bolt"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			startUpgrade(t, r, store).run()
		})
	}
}

func (u *upgrade) run() {
	last := u.c.WaitReady()
	first, second := u.c.Others(last)[0], u.c.Others(last)[1]

	u.step("new follower gets a snapshot from an old leader", last, func() { u.restartBehind(first, "") })
	u.step("transfer from old to new", first, func() { u.c.transfer(first) })
	u.step("old follower gets a snapshot from a new leader", first, func() { u.restartBehind(second, u.old) })
	u.step("transfer from new to old", last, func() { u.c.transfer(last) })
	u.step("second follower is upgraded", last, func() { second.Stop(); u.start(second, "") })
	u.step("leader is upgraded", nil, func() { last.Stop(); u.start(last, "") })
	upgraded := time.Now()

	u.load.verify(u.load.calm())
	for _, lock := range u.held {
		if err := lock.Release(u.t.Context()); err != nil {
			u.t.Errorf("release %s: %v", lock.Key(), err)
		}
	}
	sameState(u.t, u.c)
	checkAgreement(u.t, u.c, upgraded)
}

// upgrade is a cluster under load whose nodes start on a release.
type upgrade struct {
	t      *testing.T
	c      *Cluster
	from   release
	old    string // the released program
	load   *load
	client *client.Client
	held   []*client.Lock // one from before each step, in the order of their grants
	read   map[*Node]int  // bytes of each log that have been checked
}

func startUpgrade(t *testing.T, r release, store string) *upgrade {
	u := &upgrade{t: t, from: r, old: r.binary(t), read: map[*Node]int{}}
	u.c = New(t, 3, "--log-store", store, "--log-level", "debug", // raft reports snapshots at that level
		"--snapshot-threshold", "32", "--snapshot-interval", "200ms", "--trailing-logs", fmt.Sprint(upgradeTrailingLogs))
	for _, n := range u.c.Nodes {
		n.Program = u.old
		n.Env = append(n.Env, frequentSamples)
	}
	u.c.Start()
	u.c.WaitReady()
	var err error
	if u.client, err = client.Open(t.Context(), strings.Split(u.c.Endpoints(), ",")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(u.client.Close)
	u.load = startMixedLoad(t, u.c, seed(t))
	u.checkLogs("bootstrap", 2*maxStepLines)
	return u
}

// step takes one more lock, makes a change, and then lets the resulting mix of versions run. leader
// is the node that must lead afterwards, or nil for any.
func (u *upgrade) step(name string, leader *Node, change func()) {
	u.t.Helper()
	options := []client.AcquireOption{client.WithLease(time.Minute)}
	if len(u.held)%2 == 0 {
		options = []client.AcquireOption{client.WithLease(time.Hour), client.WithLimit(2), client.WithValue(name)}
	}
	lock, err := u.client.Acquire(u.t.Context(), fmt.Sprint("held", len(u.held)), options...)
	if err != nil {
		u.t.Fatalf("%s: %v", name, err)
	}
	if n := len(u.held); n > 0 && lock.Token() <= u.held[n-1].Token() {
		u.t.Errorf("%s: token %d after %d", name, lock.Token(), u.held[n-1].Token())
	}
	u.held = append(u.held, lock)

	over := u.load.fault(name, nil, true)
	change()
	u.load.healed()
	over()
	u.checkHeld(name)
	u.checkLogs(name, maxStepLines)

	now, began := u.c.WaitReady(), time.Now()
	if leader != nil && now != leader {
		u.t.Fatalf("%s: %s leads, want %s", name, now.ID, leader.ID)
	}
	u.commit(now, upgradePhaseEntries)
	At(began.Add(time.Second)) // several heartbeats
	u.checkLogs("after: "+name, maxSteadyLines)
}

// commit adds at least the given number of entries to the log.
func (u *upgrade) commit(leader *Node, entries int) {
	u.t.Helper()
	conn := leader.Dial()
	defer conn.Close()
	for range (entries + 1) / 2 {
		if op := conn.Release("filler", conn.Lock("filler", 10)); op != wire.OpReleased {
			u.t.Fatalf("release: %c", op)
		}
	}
}

// pad adds about 2 MB to the log and nothing to the state, with renewals of locks that do not exist.
func (u *upgrade) pad(leader *Node) {
	u.t.Helper()
	conn := leader.Dial()
	defer conn.Close()
	keeps := make([]wire.Request, 4000)
	for i := range keeps {
		keeps[i] = wire.Request{Op: wire.OpKeep, Owner: uint64(i), Token: 1, Lease: 1, Text: fmt.Appendf(nil, "%0*d", wire.MaxKeyLen, i)}
	}
	conn.Send(keeps...)
	for range keeps {
		conn.Next()
	}
}

// start starts a node on a program, and checks that it runs that version.
func (u *upgrade) start(n *Node, program string) {
	u.t.Helper()
	n.Program = program
	n.Start()
	if version := n.status().Version; (version == u.from.commit) != (program == u.old) {
		u.t.Fatalf("%s runs version %s", n.ID, version)
	}
}

// restartBehind stops a follower until the leader has compacted the entries that it needs, and
// starts it on a program.
func (u *upgrade) restartBehind(n *Node, program string) {
	u.t.Helper()
	n.Stop()
	leader := u.c.WaitLeader()
	beyond := leader.status().LastIndex + upgradeTrailingLogs
	// raft-wal serves compacted entries until their segment is deleted. bolt has no segments.
	segments, _ := filepath.Glob(filepath.Join(leader.Dir, "wal", "*.wal"))
	for _, segment := range segments {
		Eventually(u.t, func() error {
			if _, err := os.Stat(segment); errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			u.pad(leader)
			u.commit(leader, 10)
			return fmt.Errorf("%s still exists", segment)
		})
	}
	for range 2 { // the second snapshot proves that the compaction after the first has finished
		Eventually(u.t, func() error {
			if index := newestSnapshot(leader); index > beyond {
				beyond = index
				return nil
			}
			u.commit(leader, 10)
			return fmt.Errorf("%s has no snapshot beyond index %d", leader.ID, beyond)
		})
	}
	u.start(n, program)
	Eventually(u.t, func() error {
		if !n.proc.Err.Has("Installed remote snapshot") {
			return errors.New(n.ID + " has installed no snapshot")
		}
		return nil
	})
}

// newestSnapshot returns the index of a node's newest snapshot, from directories named TERM-INDEX-TIME.
func newestSnapshot(n *Node) (newest uint64) {
	entries, _ := os.ReadDir(filepath.Join(n.Dir, "snapshots")) // the caller polls
	for _, e := range entries {
		var term, index uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index); err == nil && !strings.HasSuffix(e.Name(), ".tmp") {
			newest = max(newest, index)
		}
	}
	return newest
}

// checkHeld renews every held lock, and looks for its token on every node.
func (u *upgrade) checkHeld(when string) {
	u.t.Helper()
	for _, lock := range u.held {
		if err := lock.Keep(u.t.Context()); err != nil {
			u.t.Fatalf("%s: renew %s: %v", when, lock.Key(), err)
		}
	}
	for _, n := range u.c.Nodes {
		u.c.WaitApplied(n)
		tokens := allTokens(n)
		for _, lock := range u.held {
			if got := tokens[lock.Key()]; got != fmt.Sprint(lock.Token()) {
				u.t.Errorf("%s: %s has token %q for %s, want %d", when, n.ID, got, lock.Key(), lock.Token())
			}
		}
	}
}

// checkLogs bounds the lines that each node has logged since the last call, at the default level.
func (u *upgrade) checkLogs(when string, limit int) {
	u.t.Helper()
	var counts []int
	for _, n := range u.c.Nodes {
		log := n.Log()
		var lines []string
		for line := range strings.Lines(log[u.read[n]:]) {
			// The workload lets leases expire, and those lines have a limit of their own.
			if !strings.Contains(line, " level=DEBUG ") && !strings.Contains(line, " expired") {
				lines = append(lines, line)
			}
		}
		u.read[n], counts = len(log), append(counts, len(lines))
		if len(lines) > limit {
			u.t.Errorf("%s: %s logged %d lines, want at most %d:\n%s", when, n.ID, len(lines), limit, strings.Join(lines[:limit+1], ""))
		}
	}
	u.t.Logf("%s: %v log lines", when, counts)
}
