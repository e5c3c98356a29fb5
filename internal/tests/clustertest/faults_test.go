//go:build integration

package clustertest

import (
	"flag"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/verify"
)

// TestFaults runs a loaded cluster through one kind of fault at a time. Package systemtest has more scenarios, of
// the faults that need no kernel. At the default scale, each transport gets a leader that exits and one that
// falls silent.
func TestFaults(t *testing.T) {
	for _, s := range []scenario{
		{name: "leader killed", rounds: amount{1, 60, 600}, inject: (*nemesis).killLeader, covers: failedOver, tls: true},
		{name: "leader stopped", rounds: amount{1, 20, 200}, inject: (*nemesis).stopLeader, covers: failedOver},
		{name: "leader frozen", rounds: amount{1, 50, 500}, inject: (*nemesis).pauseLeader, covers: failedOver, tls: true},
		{
			name: "leader cut off", rounds: amount{1, 20, 200}, inject: (*nemesis).isolateLeader, covers: failedOver,
			partitions: true,
		},
		{name: "all killed", rounds: amount{1, 20, 200}, inject: (*nemesis).killAll, tls: true},
		{name: "wall clocks", rounds: amount{1, 10, 100}, inject: (*nemesis).wallClocks, covers: failedOver},
		{name: "disk hangs", rounds: amount{1, 10, 100}, bothStores: true, inject: (*nemesis).hangLeader, disks: true, covers: failedOver},
		{name: "store timeout", rounds: amount{1, 10, 100}, inject: (*nemesis).hangUntilExit, disks: true, covers: failedOver, flags: []string{
			"--store-timeout", "4s",
		}},
		{name: "disk fails", rounds: amount{2, 20, 200}, bothStores: true, inject: (*nemesis).breakDisk, disks: true},
		{name: "disk full", rounds: amount{1, 10, 100}, bothStores: true, inject: (*nemesis).fillDisk, disks: true, flags: []string{
			"--snapshot-interval", "200ms", "--snapshot-threshold", "50",
		}},
		{name: "power cut", rounds: amount{2, 100, 2000}, bothStores: true, inject: (*nemesis).cutPower, disks: true},
		{name: "killed in a snapshot", rounds: amount{1, 20, 200}, bothStores: true, inject: (*nemesis).killInSnapshot, flags: []string{
			"--snapshot-interval", "100ms", "--snapshot-threshold", "20", "--trailing-logs", "64",
		}},
	} {
		t.Run(s.name, s.run)
	}
}

func failedOver(c verify.Coverage) bool { return c.FailOvers > 0 }

var harmFlag = flag.Duration("harm", 6*time.Second, "duration of one round of TestNemesis")

// TestNemesis injects random faults. A history without an expiry, an unknown result, a timeout or a
// failover proves too little, and fails.
func TestNemesis(t *testing.T) {
	disks := exec.Command("losetup", "-f").Run() == nil // the other faults run without loop devices too
	scenario{
		rounds: amount{1, 20, 1000}, separate: true, disks: disks, bothStores: true, tls: true,
		inject: (*nemesis).random,
		covers: func(c verify.Coverage) bool {
			return c.Expiries > 0 && c.Unknown > 0 && c.FailOvers > 0 && c.Timeouts > 0
		},
	}.run(t)
}

// random injects the faults that coverage requires, then random ones.
func (n *nemesis) random() {
	end := time.Now().Add(*harmFlag)
	for _, inject := range []func(*nemesis){(*nemesis).killLeader, (*nemesis).pauseLeader, (*nemesis).cutClients} {
		inject(n)
	}
	for time.Now().Before(end) {
		n.any()
	}
	Eventually(n.t, func() error {
		if c := verify.Cover(n.rec.History()); c.Expiries == 0 || c.Timeouts == 0 {
			return fmt.Errorf("no lease has expired, or no wait timed out: %+v", c)
		}
		return nil
	})
}

// any injects one random fault, including partitions and disk faults if the cluster is set up for them.
func (n *nemesis) any() {
	all := []func(*nemesis){
		(*nemesis).killLeader, (*nemesis).killFollower, (*nemesis).pauseLeader, (*nemesis).pauseFollower, (*nemesis).stopLeader,
		(*nemesis).stopFollower, (*nemesis).cutClients, (*nemesis).killAll,
	}
	if n.c.canPartition() {
		all = append(all, (*nemesis).isolateLeader)
	}
	if n.c.Nodes[0].Disk != nil {
		all = append(all, (*nemesis).breakDisk, (*nemesis).cutPower, (*nemesis).hangLeader)
	}
	all[n.rng.IntN(len(all))](n)
}
