//go:build integration

package clustertest

import (
	"fmt"
	"testing"
	"time"
)

// TestSharedStoragePauses freezes the file systems of all nodes, as a failover of their storage does. The lease is long,
// so that the result does not depend on the machine's speed; package systemtest checks the default lease.
func TestSharedStoragePauses(t *testing.T) {
	t.Parallel()
	c := New(t, 3)
	for _, n := range c.Nodes {
		n.Disk = NewDisk(t, 120)
		n.Dir = n.Disk.Path(n.ID)
	}
	c.Start()
	c.WaitReady()
	var jobs []*Process
	for i := range 3 {
		jobs = append(jobs, c.CLI("lock", "--lease", "2m", fmt.Sprint("job", i), "--", "sleep", "120"))
	}
	Eventually(t, func() error {
		if held := len(c.WaitLeader().Locks("").Locks); held < len(jobs) {
			return fmt.Errorf("%d jobs run", held)
		}
		return nil
	})

	for _, n := range c.Nodes {
		n.Disk.Freeze()
	}
	time.Sleep(6 * time.Second)
	for _, n := range c.Nodes {
		n.Disk.Thaw()
	}

	if code := c.CLI("lock", "--wait", "20s", "next", "--", "true").Wait(Patience); code != 0 {
		t.Errorf("a job after the pause exited with code %d", code)
	}
	for _, n := range c.Nodes {
		if n.proc.Ended() {
			t.Errorf("%s has exited", n.ID)
		}
	}
	for i, job := range jobs {
		if job.Ended() {
			t.Errorf("job%d was stopped", i)
		}
	}
}
