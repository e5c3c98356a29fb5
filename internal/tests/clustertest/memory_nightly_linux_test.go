//go:build integration && nightly

package clustertest

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// TestMemoryStaysBounded fills the budget with the costliest locks, has a follower install a snapshot over its full
// table, and restarts all nodes. No node may ever exceed its pod's limit, which at -scale long is the shipped 1 GiB.
// The nodes hash their tables so often that the comparisons coincide with the snapshots.
func TestMemoryStaysBounded(t *testing.T) {
	podMiB := amount{test: 256, long: 1024, soak: 1024}.now(t)
	sampleOften := func(n *Node) { n.Env = append(n.Env, frequentSamples) }
	c := startWithMemory(t, podMiB, sampleOften, "--log-level", "debug", // raft reports snapshots at that level
		"--snapshot-interval", "1s", "--snapshot-threshold", "200", "--trailing-logs", "64")
	checkPeaks := func(when string) {
		for _, n := range c.Nodes {
			peak := peakMiB(t, n)
			if t.Logf("%s: %s peaked at %d MiB", when, n.ID, peak); peak > podMiB {
				t.Errorf("%s would have been killed", n.ID)
			}
		}
	}
	leader := c.Leader()
	fill := func(prefix string) int {
		return flood(t, leader, strings.Repeat("l", wire.MaxLabelLen), 1_000_000, func(i int) wire.Request {
			return wire.Request{Op: wire.OpAcquireExt, Text: fmt.Appendf(nil, "%s%0498d", prefix, i), Limit: wire.Unlimited, LeaseMS: uint32(3_600_000 + i)}
		})
	}
	token := c.Obtain("bystander", 255)
	// Check now that the nodes compare their tables. Hashing a full table can outlast the period, and the nodes may then
	// have no index in common.
	checkAgreement(t, c, time.Now())
	granted := fill("a/")
	t.Logf("%d grants fit", granted)
	awaitLogLine(t, leader, "limit=memory-budget")
	if op := leader.Dial().Keep("bystander", token, 255); op != wire.OpKept {
		t.Errorf("a renewal at the budget got %c", op)
	}

	follower := c.Others(leader)[0]
	c.WaitApplied(follower)
	behind := follower.Digest().AppliedIndex
	follower.Pause()
	breakAll(t, leader, "a/", granted)
	granted = fill("b/")
	Eventually(t, func() error {
		for _, m := range compacted.FindAllStringSubmatch(leader.Log(), -1) {
			if index, _ := strconv.ParseUint(m[1], 10, 64); index > behind+100 {
				return nil
			}
		}
		return errors.New("the leader still has the entries that the follower lacks")
	})
	follower.Continue()
	c.WaitApplied(follower)
	awaitLogLine(t, follower, "Installed remote snapshot")
	checkPeaks("after a snapshot was installed")

	for _, n := range c.Nodes {
		checkNoDifference(t, n)
		n.Kill()
	}
	c.Start()
	if s, err := c.WaitLeader().Status(); err != nil || s.Grants < granted {
		t.Errorf("%d of %d grants after a restart: %v", s.Grants, granted, err)
	}
	checkPeaks("after a restart")
}

var compacted = regexp.MustCompile(`compacting logs.* to=(\d+)`)

func awaitLogLine(t testing.TB, n *Node, text string) {
	t.Helper()
	Eventually(t, func() error {
		if !n.proc.Err.Has(text) {
			return fmt.Errorf("%s has not logged %q", n.ID, text)
		}
		return nil
	})
}
