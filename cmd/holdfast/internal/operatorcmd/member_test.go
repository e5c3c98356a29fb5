package operatorcmd

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A script runs these commands faster than a node's cached list of members expires.
func TestNextCommandSeesAMembershipChange(t *testing.T) {
	for name, check := range map[string]func(all operator, removed *virtual.Node){
		"status": func(all operator, _ *virtual.Node) {
			all.exits(exit.Unavailable, "status --expect-voters 3", "is 2 instead of 3")
			all.exits(0, "status --expect-voters 2")
		},
		"top": func(all operator, _ *virtual.Node) {
			all.exits(0, "top", "All 2 voters")
		},
		"add": func(all operator, removed *virtual.Node) {
			all.exits(0, "member add n3 "+removed.Peer, "as a voting member")
			if voters := all.c.Voters(); voters != "n1 n2 n3" {
				all.t.Errorf("the command has returned while the voters are %s", voters)
			}
			all.exits(0, "status --expect-voters 3")
		},
		"add and promote": func(all operator, removed *virtual.Node) {
			all.exits(exit.Refused, "member promote n3", "unknown member")
			all.exits(0, "member add --wait 0s n3 "+removed.Peer)
			all.exits(0, "member promote n3")
			all.exits(0, "member list", `^n3 +\S+ +yes`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				c.Transfer(c.Nodes[0])
				all.exits(0, "member remove n3")
				check(all, c.Nodes[2])
			})
		})
	}
}

// The leader lists a node as a voter before the node has stored its promotion. The command looks at intervals, so the
// test varies when the promotion comes.
func TestAddedNodePassesTheCheckOfVoters(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		c.Transfer(c.Nodes[0])
		n3 := c.Nodes[2]
		for _, fsync := range []time.Duration{3 * time.Millisecond, 40 * time.Millisecond} {
			n3.SetDiskLatency(fsync)
			for phase := time.Duration(0); phase < time.Second; phase += 37 * time.Millisecond {
				all.exits(0, "member remove n3")
				time.Sleep(3*time.Second + phase)
				all.exits(0, "member add n3 "+n3.Peer)
				all.exits(0, "status --expect-voters 3")
			}
		}
	})
}

func TestProgressCountsEntries(t *testing.T) {
	for lag, want := range map[uint64]string{1: " 1 entry behind", 2: " 2 entries behind"} {
		if got := progress(adminapi.Members{CommitIndex: 9}, adminapi.MemberState{Lag: lag}); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A pending joiner chooses its own address, so the address must be escaped.
func TestUntrustedAddressesAreEscaped(t *testing.T) {
	const bad = "h:1\nn9\x1b[2J"
	m := adminapi.Members{
		Members: []adminapi.MemberState{{Member: adminapi.Member{Node: "n1", PeerAddr: bad}, AdminAddr: bad, Version: bad}, {Member: adminapi.Member{Node: "n2", PeerAddr: bad}, Problem: bad}},
		Asking:  []adminapi.PendingJoiner{{Node: "n4", PeerAddr: bad}},
	}
	var out, top bytes.Buffer
	env := cli.New(nil, nil, &out, &out)
	if err := errors.Join(printReport(&cli.Output{Env: env}, m, memberReport), drawTop(&top, size{80, 60}, adminapi.Overview{Members: m}, adminapi.LockList{}, topActivity{})); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"member list": out.String(), "top": top.String(), "progress": progress(m, m.Members[1])} {
		if strings.Contains(text, "\nn9") || strings.Contains(text, "\x1b") || !strings.Contains(text, `h:1\u{a}n9\u{1b}[2J`) {
			t.Errorf("%s:\n%q", name, text)
		}
	}
}
