package cluster

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

func TestValidate(t *testing.T) {
	t.Parallel()
	good := DefaultConfig()
	good.NodeID, good.DataDir, good.PeerAddr = "n1", "/tmp/x", ":7421"
	good.Peers = []Peer{{"n1", "a:7421"}, {"n2", "b:7421"}, {"n3", "c:7421"}}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		want string
		edit func(*Config)
	}{
		{"--node-id", func(c *Config) { c.NodeID = "" }},
		{"--node-id", func(c *Config) { c.NodeID = "n 1" }},
		{"--node-id", func(c *Config) { c.NodeID = strings.Repeat("n", 65) }},
		{"--cluster-name", func(c *Config) { c.ClusterName = "a@b" }},
		{"--data-dir", func(c *Config) { c.DataDir = "" }},
		{"--peer-addr", func(c *Config) { c.PeerAddr = "7421" }},
		{"--peer-addr", func(c *Config) { c.PeerAddr = "x:http" }},
		{"--advertise-peer-addr", func(c *Config) { c.AdvertisePeerAddr = "0.0.0.0:7421" }},
		{"--advertise-peer-addr", func(c *Config) { c.AdvertisePeerAddr = "other:7421" }},
		{"--advertise-client-addr", func(c *Config) { c.AdvertiseClientAddr = ":7420" }},
		{"--advertise-admin-addr", func(c *Config) { c.AdvertiseAdminAddr = "[::]:7422" }},
		{"--peers", func(c *Config) { c.Peers = nil }},
		{"does not contain this node", func(c *Config) { c.Peers = c.Peers[1:] }},
		{"listed twice", func(c *Config) { c.Peers = append(c.Peers, Peer{"n1", "d:1"}) }},
		{"same address", func(c *Config) { c.Peers = append(c.Peers, Peer{"n4", "a:7421"}) }},
		{"port 0", func(c *Config) { c.Peers[2].Addr = "c:0" }},
		{"--peers", func(c *Config) { c.Peers = append(c.Peers, make([]Peer, 8)...) }},
		{"--founders", func(c *Config) { c.Founders = 1 }},
		{"--founders", func(c *Config) { c.Founders = 4 }},
		{"--founders", func(c *Config) { c.Founders = -1 }},
		{"--heartbeat-timeout", func(c *Config) { c.HeartbeatTimeout = time.Millisecond }},
		{"--election-timeout", func(c *Config) { c.ElectionTimeout = c.HeartbeatTimeout - 1 }},
		{"--leader-lease-timeout", func(c *Config) { c.LeaderLeaseTimeout = c.HeartbeatTimeout + 1 }},
		{"--leader-lease-timeout", func(c *Config) { c.LeaderLeaseTimeout = c.HeartbeatTimeout / 3 }}, // about the time between two heartbeats
		{"--commit-timeout", func(c *Config) { c.CommitTimeout = 0 }},
		{"--snapshot-interval", func(c *Config) { c.SnapshotInterval = 0 }},
		{"--snapshot-threshold", func(c *Config) { c.SnapshotThreshold = 0 }},
		{"--trailing-logs", func(c *Config) { c.TrailingLogs = 0 }},
		{"--snapshot-bytes", func(c *Config) { c.SnapshotBytes = 24 }},
		{"--max-append-entries", func(c *Config) { c.MaxAppendEntries = -1 }},
		{"--store-timeout", func(c *Config) { c.StoreTimeout = 0 }},
		{"--propose-timeout", func(c *Config) { c.ProposeTimeout = 0 }},
		{"--peer-timeout", func(c *Config) { c.PeerTimeout = c.HeartbeatTimeout - 1 }},
		{"--join-timeout", func(c *Config) { c.JoinTimeout = 0 }},
		{"--max-peer-conns", func(c *Config) { c.MaxPeerConns = 1 }},
	} {
		c := good
		c.Peers = append([]Peer(nil), good.Peers...)
		tc.edit(&c)
		err := c.Validate()
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("want an error about %q, got %v", tc.want, err)
		}
	}
	slow := good
	slow.HeartbeatTimeout = time.Minute
	if err := slow.Validate(); err != nil {
		t.Errorf("the other timeouts do not follow: %v", err)
	}
	var n Node
	n.cfg, n.id, n.notify = good, &storage.Identity{Self: serverid.Name{Node: "n1", Incarnation: 1}}, nil
	n.cfg.fillDerived()
	n.log = slog.New(slog.DiscardHandler)
	if err := raft.ValidateConfig(n.raftConfig()); err != nil {
		t.Errorf("raft refuses the defaults: %v", err)
	}
}

// A follower whose last response was lost is sent the same entries again, and looks up the preceding
// entry.
func TestTrailingLogsCoverOneAppendEntries(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, most := range []int{1, 64, 1024} {
			tn := newCluster(t, 1).nodes[0]
			tn.cfg.MaxAppendEntries, tn.cfg.TrailingLogs = most, uint64(max(most, 64))
			if kept := tn.start().n.raftConfig().TrailingLogs; kept <= uint64(most) {
				t.Errorf("%d entries are kept for messages of %d", kept, most)
			}
		}
	})
}

func TestServerNames(t *testing.T) {
	t.Parallel()
	name := serverid.Name{Node: "a.b-c", Incarnation: 0x00ff}
	id := name.ID()
	if got, err := serverid.ParseID(id); err != nil || got != name {
		t.Fatal(got, err)
	}
	if got, hp, err := serverid.ParseAddress(name.At("h:1")); err != nil || got != name || hp != "h:1" {
		t.Fatal(got, hp, err)
	}
	for _, bad := range []raft.ServerID{"", "n1", ".0000000000000001", "n1.1", "n1.zzzzzzzzzzzzzzzz"} {
		if _, err := serverid.ParseID(bad); err == nil {
			t.Errorf("%q parsed", bad)
		}
	}
}
