package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/fsm"
)

func (c *testCluster) pause(leader *testNode, d time.Duration) {
	c.t.Helper()
	leader.propose(leader.n.table.Epoch(), 0, fsm.Op{Kind: fsm.KindPause, Delay: d})
	eventually(c.t, "the pause to be applied", func() bool { return leader.n.table.PauseLeft() == d })
}

func TestPauseNeedsEveryMember(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.voters(c.nodes...)
		follower := c.follower()
		other := c.other(follower)
		await := func(refusal string) {
			eventually(t, "the refusal "+refusal, func() bool {
				err := other.n.CheckPause()
				return errors.Is(err, ErrRefused) == (refusal != "") && strings.Contains(fmt.Sprint(err), refusal)
			})
		}

		c.grantAll(fsm.Op{Kind: fsm.KindGrant, Key: "extended", Lease: time.Hour})
		follower.restartAs(peers.ProtocolExtended)
		await("member " + follower.cfg.NodeID + " runs a release")
		follower.restartAs(peers.ProtocolPause)
		await("")
		follower.kill()
		other.restartAs(peers.ProtocolPause)
		await("member " + follower.cfg.NodeID + " is unreachable")
	})
}

func TestOlderNodeJoinsOnlyAfterThePause(t *testing.T) {
	t.Parallel()
	for _, logStore := range []string{LogStoreWAL, LogStoreBolt} {
		simulate(t, func(t *testing.T) {
			c := newClusterOn(t, 3, logStore).start()
			c.voters(c.nodes...)
			c.pause(c.leader(), time.Hour)
			lost := c.follower()
			lost.kill()
			lost.wipe()
			lost.restartAs(peers.ProtocolExtended)
			eventually(t, "a refusal", func() bool { return strings.Contains(lost.n.Status().Waiting, "while grants are paused") })
			c.expectRefusal("while grants are paused", func(ctx context.Context, n *Node) error {
				return n.ReplaceMember(ctx, lost.cfg.NodeID, lost.cfg.PeerAddr)
			})

			c.pause(c.leaderOfRest(lost), 0)
			c.voters(c.nodes...)
			if lost.n.table.ResumedAt() != 0 {
				t.Error("the older node was sent the entries of the pause")
			}

			// A restarted node reads neither those entries nor a snapshot with the pause.
			other := c.other(lost)
			other.restartAs(peers.ProtocolExtended)
			c.voters(c.nodes...)
			if other.n.table.ResumedAt() != 0 {
				t.Error("a restarted node has replayed the entries of the pause")
			}
		})
	}
}

func noPause(Recovered) time.Duration { return 0 }
