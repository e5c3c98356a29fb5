package clustertest

import (
	"flag"
	"os/exec"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/verify"
)

// TestFaults is what a cluster has to survive, one kind of harm at a time.
func TestFaults(t *testing.T) {
	for _, s := range []scenario{
		{name: "leader killed", rounds: amount{2, 60, 600}, harm: (*nemesis).killLeader, covers: failedOver},
		{name: "all killed", rounds: amount{1, 20, 200}, bothStores: true, harm: (*nemesis).killAll},
		{name: "rolling restart", rounds: amount{1, 10, 100}, harm: (*nemesis).rollingRestart, covers: failedOver},
		{name: "leader frozen", rounds: amount{1, 50, 500}, harm: (*nemesis).pauseLeaderLong},
		{name: "leader frozen for long", rounds: amount{1, 4, 20}, harm: (*nemesis).freezeLeader, covers: failedOver, lease: 8 * time.Second},
		{name: "one-way partitions", rounds: amount{2, 20, 200}, harm: (*nemesis).oneWay},
		{name: "majority and minority change places", rounds: amount{1, 20, 200}, harm: (*nemesis).flip, covers: failedOver},
		{name: "flapping leadership", rounds: amount{1, 20, 200}, harm: (*nemesis).flap, covers: failedOver},
		{name: "hand-over cut off", rounds: amount{1, 20, 200}, harm: (*nemesis).stopCutOff, covers: failedOver},
		{name: "transfer", rounds: amount{2, 20, 200}, harm: (*nemesis).transfer, covers: failedOver},
		{name: "transfer cut off", rounds: amount{1, 20, 200}, harm: (*nemesis).transferCutOff},
		{name: "far away", rounds: amount{1, 10, 100}, harm: (*nemesis).farAway, flags: []string{
			"--heartbeat-timeout", "2s", "--election-timeout", "2s", "--leader-lease-timeout", "2s", "--peer-timeout", "5s",
		}},
		{name: "wall clocks", rounds: amount{1, 10, 100}, harm: (*nemesis).wallClocks, covers: failedOver},
		{name: "disk lost", rounds: amount{1, 10, 200}, harm: (*nemesis).wipe},
		{name: "disk hangs", rounds: amount{1, 10, 100}, bothStores: true, harm: (*nemesis).hangLeader, disks: true, covers: failedOver},
		{name: "disk fails", rounds: amount{2, 20, 200}, bothStores: true, harm: (*nemesis).breakDisk, disks: true},
		{name: "disk full", rounds: amount{1, 10, 100}, bothStores: true, harm: (*nemesis).fillDisk, disks: true, flags: []string{
			"--snapshot-interval", "200ms", "--snapshot-threshold", "50",
		}},
		{name: "power cut", rounds: amount{2, 100, 2000}, bothStores: true, harm: (*nemesis).cutPower, disks: true},
		{name: "killed in a snapshot", rounds: amount{1, 20, 200}, bothStores: true, harm: (*nemesis).killInSnapshot, flags: []string{
			"--snapshot-interval", "100ms", "--snapshot-threshold", "20", "--trailing-logs", "64",
		}},
	} {
		t.Run(s.name, s.run)
	}
}

func failedOver(c verify.Coverage) bool { return c.FailOvers > 0 }

var harmFlag = flag.Duration("harm", 6*time.Second, "how long one round of TestNemesis lasts")

// TestNemesis does random harm. A history in which nothing expired, nothing was left
// unknown or nobody lost leadership proves too little, and fails.
func TestNemesis(t *testing.T) {
	disks := exec.Command("losetup", "-f").Run() == nil // all else is done without too
	scenario{rounds: amount{1, 20, 1000}, alone: true, disks: disks, bothStores: true, harm: (*nemesis).random, covers: func(c verify.Coverage) bool {
		return c.Expiries > 0 && c.Unknown > 0 && c.FailOvers > 0 && c.Timeouts > 0
	}}.run(t)
}

// random does some harm first that there must be, then what comes.
func (n *nemesis) random() {
	n.lively()
	end := time.Now().Add(*harmFlag)
	for _, harm := range []func(*nemesis){(*nemesis).killLeader, (*nemesis).pauseLeader, (*nemesis).cutClients} {
		harm(n)
	}
	for time.Now().Before(end) {
		n.any()
	}
}

// any does one random thing, to disks too where nodes have their own.
func (n *nemesis) any() {
	all := []func(*nemesis){
		(*nemesis).killLeader, (*nemesis).killFollower, (*nemesis).pauseLeader, (*nemesis).pauseFollower, (*nemesis).stopLeader,
		(*nemesis).stopFollower, (*nemesis).cutClients, (*nemesis).holdClients, (*nemesis).slowClients, (*nemesis).isolate,
		(*nemesis).oneWay, (*nemesis).flip, (*nemesis).flap, (*nemesis).stopCutOff, (*nemesis).killAll, (*nemesis).wipe,
		(*nemesis).transfer, (*nemesis).transferCutOff,
	}
	if n.c.Nodes[0].Disk != nil {
		all = append(all, (*nemesis).breakDisk, (*nemesis).cutPower, (*nemesis).hangLeader)
	}
	all[n.rng.IntN(len(all))](n)
}
