package adminclient

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// As with the shipped configuration, only the local node's admin port is reachable, and that node is a follower.
func TestOneAdminPortDescribesTheCluster(t *testing.T) {
	tune := func(c *node.Config) { c.Cluster.AdvertiseAdminAddr = "unreachable.test:7422" }
	virtual.Run(t, virtual.Config{Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
		leader := c.Leader()
		local, other := c.Others(leader)[0], c.Others(leader)[1]
		c.Net.Host("unreachable.test")
		nothing := local.Host + ":7432"
		admins := &Client{Endpoints: []string{local.Admin, nothing}, Dial: c.Net.Host(virtual.ClientHost).Dial}

		var all adminapi.Overview
		if err := admins.read(t.Context(), "/v1/overview", &all); err != nil || all.Status.Node != leader.ID {
			t.Errorf("read the overview of %q, want the leader's: %v", all.Status.Node, err)
		}

		expect := func(expectedAtNothing string, want ...string) {
			t.Helper()
			var got []string
			for _, s := range admins.MemberStatuses(t.Context(), []string{"", expectedAtNothing}, 2*time.Second) {
				switch {
				case s.Responded():
					got = append(got, s.Node+" "+s.Role)
				case s.Member != nil && strings.Contains(s.Error, s.Member.PeerAddr):
					got = append(got, s.Member.Node+" down")
				default:
					got = append(got, s.Address)
				}
			}
			if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
				t.Errorf("statuses: %q, want %q", got, want)
			}
		}
		expect("", local.ID+" follower", leader.ID+" leader", other.ID+" follower")
		local.Get("/v1/members")
		other.Kill() // while the local node has it in its cached list of members
		expect("", local.ID+" follower", leader.ID+" leader", other.ID+" down")
		other.Start()
		other.PowerOff()
		time.Sleep(time.Second)
		expect("", local.ID+" follower", leader.ID+" leader", other.ID+" down")
		expect(other.Peer, local.ID+" follower", leader.ID+" leader", nothing)
	})
}
