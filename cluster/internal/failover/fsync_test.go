package failover

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

func TestOnlyASlowAndIdleDiskIsProbed(t *testing.T) {
	if !NeedsFsyncProbe(2*slowFsync, time.Minute) {
		t.Error("an idle node stays the last choice after one slow write")
	}
	if NeedsFsyncProbe(2*slowFsync, 0) {
		t.Error("a disk is probed during a write")
	}
	if NeedsFsyncProbe(slowFsync, time.Minute) {
		t.Error("the probes go on after the disk has recovered")
	}
}

// The test of the same name in package transport shows that the support begins and ends.
func TestRuleSupport(t *testing.T) {
	if wait := VoteTime(quorum.MaxFsync); wait != 3*quorum.MaxFsync {
		t.Errorf("a candidate with a slow disk gets %v", wait)
	}
	if wait := VoteTime(quorum.MaxFsync + 1); wait != 0 {
		t.Errorf("a candidate whose disk may hang holds up other elections for %v", wait)
	}
}
