package node

import (
	"log/slog"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// replicaWatch compares this member's lock table with those of the others, and stops a follower that is outvoted.
type replicaWatch struct {
	member   *cluster.Node
	version  string
	sampler  *replicacheck.Sampler
	comparer *replicacheck.Comparer
}

func newReplicaWatch(member *cluster.Node, cfg *Config, log *slog.Logger) *replicaWatch {
	sampler := replicacheck.NewSampler(member.Table(), cfg.SamplePeriod)
	member.OnEntry(sampler.Applied)
	return &replicaWatch{member, cfg.Cluster.Version, sampler, replicacheck.NewComparer(log)}
}

func (w *replicaWatch) local() replicacheck.Report {
	return replicacheck.Report{Incarnation: w.member.Status().Incarnation, Version: w.version, Samples: w.sampler.Samples()}
}

// compare ends a round, once the other members have been polled.
func (w *replicaWatch) compare() {
	w.comparer.Compare(newRound(w.member.Status(), w.version, w.sampler.Samples()))
	if outvoted := w.comparer.Result().Outvoted; outvoted != "" {
		w.member.StopUnlessLeader(outvoted)
	}
}

func newRound(status cluster.Status, version string, samples []replicacheck.Sample) replicacheck.Round {
	round := replicacheck.Round{
		Self:    replicacheck.Member{Node: status.NodeID, Incarnation: status.Incarnation},
		Version: version,
		Samples: samples,
		Leader:  status.LeaderID,
	}
	for _, m := range status.Members {
		// A removed node still lists its former peers.
		if m.NodeID != status.NodeID && status.Role != cluster.RoleRemoved {
			peer := replicacheck.Member{Node: m.NodeID, Incarnation: m.Incarnation}
			round.Peers = append(round.Peers, peer)
			if m.Voter {
				round.Voters = append(round.Voters, peer)
			}
		}
	}
	return round
}
