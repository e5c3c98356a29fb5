//go:build integration

package clustertest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestBackup saves a backup from a follower that has lost its leader, and restores it into another
// cluster. Locks keep their tokens while that cluster has granted nothing, and become reservations
// afterwards. Locks that are held are not touched.
func TestBackup(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.tar")
	old := Start(t, 3)
	tokens := map[string]uint64{}
	leader := old.WaitLeader()
	conn := leader.Dial()
	asks := make([]wire.Request, 1100) // several log entries' worth
	for i := range asks {
		asks[i] = wire.Request{Op: wire.OpAcquire, Lease: 200, Owner: uint64(i), Text: fmt.Append(nil, "job", i)}
	}
	conn.Send(asks...)
	for range asks {
		r := conn.Next()
		if r.Op != wire.OpAcquired {
			t.Fatalf("answered %v", r)
		}
		tokens[fmt.Sprint("job", r.Owner)] = r.Token
	}
	rest := old.Others(leader)
	old.WaitApplied(rest[0])
	leader.Kill()
	rest[1].Kill()
	old.operate("snapshot", "save", file)
	if text := old.operate("snapshot", "inspect", file); !strings.Contains(text, "1100") {
		t.Errorf("inspect says %s", text)
	}

	c := Start(t, 3)
	refused := func(why string, file string) {
		t.Helper()
		p := c.CLI("snapshot", "restore", file)
		if code := p.Wait(Patience); code == 0 || !p.Err.Has(why) {
			t.Errorf("code %d, %s, want %q", code, p.Err, why)
		}
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	cut := filepath.Join(t.TempDir(), "cut.tar")
	if err := os.WriteFile(cut, raw[:len(raw)/2], 0o600); err != nil {
		t.Fatal(err)
	}
	refused("invalid holdfast backup", cut)
	other := New(t, 1)
	other.Name = "elsewhere"
	other.Start()
	other.WaitReady()
	p := other.CLI("snapshot", "restore", file)
	if code := p.Wait(Patience); code != 77 || !p.Err.Has("elsewhere") {
		t.Errorf("a backup of another cluster: code %d, %s", code, p.Err)
	}

	if text := c.operate("snapshot", "restore", file); !strings.Contains(text, "1100 of 1100") || !strings.Contains(text, "renew") {
		t.Errorf("restore says %s", text)
	}
	conn = c.WaitReady().Dial()
	for _, key := range []string{"job0", "job1023", "job1024", "job1099"} {
		if conn.Keep(key, tokens[key], 200) != wire.OpKept {
			t.Errorf("the holder of %s could not renew", key)
		}
	}
	c.operate("pause", "end")
	newer := conn.Lock("new", 200)
	if newer <= tokens["job1099"] {
		t.Errorf("token %d after %d", newer, tokens["job1099"])
	}

	// Restore again. job0 is held. job1 was released, and must not return to its former holder.
	conn.Release("job1", tokens["job1"])
	if text := c.operate("snapshot", "restore", file); !strings.Contains(text, "1 of 1100") {
		t.Errorf("restore says %s", text)
	}
	conn = c.WaitReady().Dial()
	if conn.Keep("job1", tokens["job1"], 200) == wire.OpKept {
		t.Error("a lock that was released is held again")
	}
	if now := c.lock("job1"); now.Token <= fmt.Sprint(newer) || now.RemainingMS < 190_000 {
		t.Errorf("job1 is not protected by a new token: %+v", now)
	}
	want := allTokens(c.WaitLeader())
	for _, n := range c.Nodes {
		if c.WaitApplied(n); len(want) != 1101 || !maps.Equal(allTokens(n), want) {
			t.Errorf("%s differs from the leader, whose lock count is %d", n.ID, len(want))
		}
	}
}

// allTokens returns the token of every lock on a node, by key.
func allTokens(n *Node) map[string]string {
	tokens := map[string]string{}
	for _, l := range n.Locks("?limit=10000").Locks {
		tokens[l.Key] = l.Token
	}
	return tokens
}

// lock returns the current grant of a key.
func (c *Cluster) lock(key string) adminapi.Lock {
	c.t.Helper()
	l := c.WaitReady().Locks("?limit=1&prefix=" + key)
	if len(l.Locks) == 0 {
		return adminapi.Lock{}
	}
	return l.Locks[0]
}

// TestRecoverFromOneSurvivor loses two of three nodes with their disks and recovers from the third. The
// lost nodes rejoin with empty disks. A node that still has its old data stays out.
func TestRecoverFromOneSurvivor(t *testing.T) {
	t.Parallel()
	c := Start(t, 3)
	leader := c.WaitLeader()
	token := leader.Dial().Lock("job", 200)
	survivor, lost := c.Others(leader)[0], append(c.Others(leader)[1:], leader)
	c.WaitApplied(survivor)
	for _, n := range c.Nodes {
		n.Kill()
	}
	oldDir := lost[0].Dir + ".old"
	if err := os.Rename(lost[0].Dir, oldDir); err != nil {
		t.Fatal(err)
	}
	lost[1].WipeDisk()

	fresh := survivor.Dir + ".new"
	var before struct {
		Last     uint64 `json:"last_index"`
		Problems []string
	}
	if err := json.Unmarshal([]byte(c.operate("inspect", survivor.Dir, "-o", "json")), &before); err != nil || before.Last == 0 || len(before.Problems) > 0 {
		t.Fatalf("inspect: %+v %v", before, err)
	}
	c.operate("recover", survivor.Dir, fresh)
	survivor.Dir = fresh
	survivor.Start()
	c.WaitReady()
	conn := survivor.Dial()
	if conn.Keep("job", token, 200) != wire.OpKept {
		t.Error("the holder could not renew")
	}
	c.operate("pause", "end")
	if next := conn.Lock("next", 200); next <= token {
		t.Errorf("token %d after %d", next, token)
	}

	// A node with its old data must neither join nor disrupt the new cluster.
	term := survivor.status().Term
	empty := lost[0].Dir
	lost[0].Dir = oldDir
	lost[0].Start()
	Eventually(t, func() error {
		if s, err := lost[0].Status(); err != nil || s.Role != "superseded" {
			return fmt.Errorf("its role is %q, %v", s.Role, err)
		}
		return nil
	})
	if s := survivor.status(); s.Term != term || s.Role != "leader" {
		t.Errorf("the new cluster was disturbed: %+v", s)
	}
	lost[0].Kill()
	lost[0].Dir = empty
	for _, n := range lost {
		n.Start()
	}
	c.WaitVoters("n1 n2 n3")
	c.WaitReady()
	if c.WaitLeader().Dial().Keep("job", token, 200) != wire.OpKept {
		t.Error("the holder could not renew after all nodes rejoined")
	}
	sameState(t, c)
}
