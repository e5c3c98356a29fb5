package cluster

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// A candidate that adopted a larger configuration would still count its votes against the old quorum size.
func TestCandidateInstallsNoSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, tn := c.leader(), c.follower()
		taken := lead.n.replica.Raft().Snapshot()
		if err := taken.Error(); err != nil {
			t.Fatal(err)
		}
		meta, rc, err := taken.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer rc.Close()
		data, err := io.ReadAll(rc)
		if err != nil {
			t.Fatal(err)
		}
		self := lead.n.id.Self
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self.ID()), Addr: []byte(self.At(lead.n.addr))}
		for _, other := range c.nodes {
			if other != tn {
				other.kill()
			}
		}
		eventually(t, "a candidacy", tn.n.replica.IsCandidate)

		conf := meta.Configuration.Clone()
		conf.Servers = append(conf.Servers, raft.Server{ID: "n4", Address: "n4"}, raft.Server{ID: "n5", Address: "n5"})
		sender := raft.NewNetworkTransport(transport.NewStream(transport.Config{
			Self: self, ClusterName: lead.cfg.ClusterName, ClusterID: tn.n.id.ClusterID,
			Listener: lead.listen(), Dialer: newDialer(t), MaxConns: 1, Logger: lead.cfg.Logger,
		}), 0, time.Minute, io.Discard)
		defer sender.Close()
		err = sender.InstallSnapshot(tn.n.id.Self.ID(), tn.n.transport.LocalAddr(), &raft.InstallSnapshotRequest{
			RPCHeader: header, SnapshotVersion: meta.Version, Term: tn.n.replica.Term(), LastLogIndex: meta.Index + 20, LastLogTerm: meta.Term,
			Configuration: raft.EncodeConfiguration(conf), ConfigurationIndex: meta.Index + 10, Size: meta.Size,
		}, new(raft.InstallSnapshotResponse), bytes.NewReader(data))
		if err == nil || !strings.Contains(err.Error(), "is a candidate") || tn.n.replica.Voters() != 3 {
			t.Errorf("the candidate counts %d voters; response: %v", tn.n.replica.Voters(), err)
		}
	})
}
