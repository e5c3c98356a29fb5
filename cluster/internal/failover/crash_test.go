package failover

import (
	"context"
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// crashLeader makes n1 a follower of n2, whose crash n3 has seen too.
func (n *fakeNode) crashLeader() {
	n.leader = n.n2.Server
	n.n2.probeErr = syscall.ECONNREFUSED
	n.n3.answer.Crashed = string(n.n2.ID)
}

// hookedProber calls a function whenever the voters are asked.
type hookedProber struct {
	Prober
	hook func()
}

func (p hookedProber) OtherVoters(ctx context.Context, include func(raft.ServerID) bool) []Voter {
	p.hook()
	return p.Prober.OtherVoters(ctx, include)
}

func TestRuleCrash(t *testing.T) {
	for name, change := range map[string]func(*fakeNode){
		"the port refuses":         func(*fakeNode) {},
		"a proxy hangs up":         func(n *fakeNode) { n.n2.probeErr = io.EOF },
		"the leader has restarted": func(n *fakeNode) { n.n2.probeErr = nil },
		"a lower ID is slow": func(n *fakeNode) {
			n.n3.answer.Server.Node = "n0"
			n.n3.answer.Slow = true
		},
	} {
		simulate(t, "fires if "+name, func(t *testing.T, n *fakeNode) {
			n.crashLeader()
			change(n)
			NewCrashDetector(n.env).checkCrash(t.Context())
			n.expect(t, "campaign")
		})
	}
	for name, change := range map[string]func(*fakeNode){
		"the leader is silent":         func(n *fakeNode) { n.n2.probeErr = context.DeadlineExceeded },
		"the leader is connected":      func(n *fakeNode) { n.n2.connected = true },
		"there is no other witness":    func(n *fakeNode) { n.n3.answer.Crashed = "" },
		"the witness is a term behind": func(n *fakeNode) { n.n3.answer.Term-- },
		"another log is longer":        func(n *fakeNode) { n.n3.answer.LastIndex++ },
		"another ID is lower":          func(n *fakeNode) { n.n3.answer.Server.Node = "n0" },
		"the leader answers": func(n *fakeNode) {
			n.n2.probeErr = nil
			n.n2.answer.LeaderID = string(n.n2.ID)
		},
	} {
		simulate(t, "waits if "+name, func(t *testing.T, n *fakeNode) {
			n.crashLeader()
			change(n)
			NewCrashDetector(n.env).checkCrash(t.Context())
			n.expect(t)
		})
	}
	simulate(t, "resets when the leader connects again", func(t *testing.T, n *fakeNode) {
		n.crashLeader()
		d := NewCrashDetector(n.env)
		var reports []raft.ServerID
		n.env.Prober = hookedProber{n, func() {
			reports = append(reports, d.CrashedLeader())
			n.n2.connected = true
			reports = append(reports, d.CrashedLeader())
		}}
		d.checkCrash(t.Context())
		n.expect(t)
		n.n2.connected = false // which alone is no evidence
		reports = append(reports, d.CrashedLeader())
		if want := []raft.ServerID{n.n2.ID, "", ""}; !slices.Equal(reports, want) {
			t.Errorf("reported %q, want %q", reports, want)
		}
	})
}
