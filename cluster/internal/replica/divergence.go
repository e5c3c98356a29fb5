package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/datadir"
)

// DivergenceCheck stops a node that counts other voters than its peers, so that it neither reports ready nor
// campaigns. Such a node could form a second quorum. One check compares raft's configuration with the node's own log,
// and the other compares the applied configuration with a peer's. It also stops a follower whose lock table the caller
// has found to differ.
type DivergenceCheck struct{ rp *Replica }

// Divergence returns the checks of this replica.
func (rp *Replica) Divergence() DivergenceCheck { return DivergenceCheck{rp} }

// checkOwnConfiguration verifies that the configuration raft uses is the newest one in the snapshot and the
// log. It runs between inbound RPCs, when only a leader can change either. A restart repairs a mismatch,
// because raft then reads the configuration from disk.
func (d DivergenceCheck) checkOwnConfiguration() {
	r := d.rp.Raft()
	active := r.GetConfiguration().Configuration()
	if applied, _ := d.rp.applier.CommittedConf(); slices.Equal(active.Servers, applied.Servers) {
		return
	}

	want, known := d.newestConfiguration(r)
	if !known || slices.Equal(active.Servers, want.Servers) {
		return
	}
	if r.State() == raft.Leader || !slices.Equal(active.Servers, d.rp.Servers()) {
		return // this node was elected and has changed it meanwhile
	}

	d.rp.fail(fmt.Errorf("configuration diverged: raft uses %s, but the log has %s; restart this node and report the bug",
		describeServers(ServerInfos(active)), describeServers(ServerInfos(want))))
}

// newestConfiguration returns the last configuration in the log or snapshot. It reports false while more
// entries are unapplied than the log cache holds: they are checked once the FSM has caught up.
func (d DivergenceCheck) newestConfiguration(r *raft.Raft) (raft.Configuration, bool) {
	applied := d.rp.applier.Index()
	last := r.LastIndex()
	if last > applied+InFlight {
		return raft.Configuration{}, false
	}

	for index := last; index > applied; index-- {
		var l raft.Log
		if err := d.rp.store.Log.GetLog(index, &l); err != nil {
			return raft.Configuration{}, false // applied and compacted meanwhile
		}
		if l.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(l.Data), true
		}
	}

	conf, _ := d.rp.applier.CommittedConf()
	return conf, true
}

// AppliedConfiguration returns nil until the node knows its cluster ID and a configuration.
func (d DivergenceCheck) AppliedConfiguration() *transport.AppliedConfiguration {
	cluster := d.rp.store.Identity.ClusterID()
	conf, index := d.rp.applier.CommittedConf()
	if !cluster.Known() || index == 0 {
		return nil
	}
	return &transport.AppliedConfiguration{Cluster: cluster.String(), Index: index, Servers: ServerInfos(conf)}
}

// contradicts reports whether a peer's configuration proves this node's own wrong. applied is the index up to which
// this node has applied the log.
func contradicts(peer, own *transport.AppliedConfiguration, applied uint64, peerLeads bool) bool {
	switch {
	case peer == nil || own == nil || peer.Cluster != own.Cluster:
		return false
	case slices.Equal(peer.Servers, own.Servers): // both count the same voters, even if one has a corrupt index
		return false
	case peer.Index == own.Index: // they disagree about the same change, and the leader is trusted
		return peerLeads
	}

	// This node has applied the entry that changed the peer's configuration, and has not adopted it.
	return own.Index < peer.Index && peer.Index <= applied
}

// ComparePeerConfiguration stops the node if a peer contradicts its applied configuration. That configuration
// is on disk, and after a restart the node could campaign before it reaches a peer, so the directory is marked.
func (d DivergenceCheck) ComparePeerConfiguration(peer transport.ProbeResponse, peerLeads bool) {
	rp := d.rp
	// Read the index first. The applier updates the configuration before the index, so own is then at least as new as
	// applied, and a change that is just being applied does not look skipped.
	applied := rp.applier.Index()
	own := d.AppliedConfiguration()
	if !contradicts(peer.Configuration, own, applied, peerLeads) {
		return
	}

	diagnosis := fmt.Sprintf("at index %d this node has %s (from index %d), but %s has %s (from index %d)",
		applied, describeServers(own.Servers), own.Index, peer.Server.Node, describeServers(peer.Configuration.Servers), peer.Configuration.Index)
	d.stopPermanently(diagnosis)
}

// tableDiverged begins the diagnosis of StopOutvoted.
const tableDiverged = "lock table diverged: "

// StopOutvoted stops a node whose lock table differs from a quorum's, unless it leads. Its snapshots may have the
// difference too, so the directory is marked.
func (d DivergenceCheck) StopOutvoted(difference string) {
	state := d.rp.State()
	if state == raft.Follower || state == raft.Candidate {
		d.stopPermanently(tableDiverged + difference)
	}
}

// stopPermanently stops the node, and marks its data directory so that it does not start again.
func (d DivergenceCheck) stopPermanently(diagnosis string) {
	rp := d.rp
	rp.stream.Fence()
	err := rp.store.WriteFile(datadir.Diverged, []byte(diagnosis+"\n"))
	rp.fail(errors.Join(divergedError(rp.cfg.Storage.Dir, diagnosis), err))
}

// checkNotDiverged refuses a data directory that stopPermanently has marked.
func checkNotDiverged(dir string) error {
	diagnosis, err := os.ReadFile(filepath.Join(dir, datadir.Diverged))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return divergedError(dir, strings.TrimSpace(string(diagnosis)))
}

// divergedError explains why dir is unusable. The diagnosis begins with what has diverged, unless it is a comparison of
// two configurations.
func divergedError(dir, diagnosis string) error {
	// storage.Remedy would give up what may be the only intact table: a damaged leader's snapshot can have reached the quorum.
	if strings.HasPrefix(diagnosis, tableDiverged) {
		return fmt.Errorf(`%s; this node must not lead with %s, but the damage can also be the others': `+
			`keep the data, restart no other node, and see "Replicas differ" in the manual`, diagnosis, dir)
	}

	if !strings.HasPrefix(diagnosis, fsm.ErrDiverged.Error()) {
		diagnosis = "configuration diverged: " + diagnosis
	}
	return fmt.Errorf("%s; %s is unusable: %s", diagnosis, dir, storage.Remedy)
}

func describeServers(servers []transport.ServerInfo) string {
	names := make([]string, len(servers))
	for i, s := range servers {
		names[i] = s.Addr
		if !s.Voter {
			names[i] += " (non-voter)"
		}
	}
	return "[" + strings.Join(names, ", ") + "]"
}

// ServerInfos returns a configuration in the form that probes carry.
func ServerInfos(conf raft.Configuration) (infos []transport.ServerInfo) {
	for _, s := range conf.Servers {
		infos = append(infos, transport.ServerInfo{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return infos
}
