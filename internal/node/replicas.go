package node

import (
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/replicacheck"
)

// replicaWatch compares this member's lock table with those of the others.
type replicaWatch struct {
	member   *cluster.Node
	sampler  *replicacheck.Sampler
	comparer *replicacheck.Comparer
}

func newReplicaWatch(member *cluster.Node, period time.Duration, log *slog.Logger) *replicaWatch {
	sampler := replicacheck.NewSampler(member.Table(), period)
	member.OnEntry(sampler.Applied)
	return &replicaWatch{member, sampler, replicacheck.NewComparer(log)}
}

func (w *replicaWatch) local() *replicacheck.Report {
	return &replicacheck.Report{Incarnation: w.member.Status().Incarnation, Samples: w.sampler.Samples()}
}

// compare ends a round, once the other members have been polled.
func (w *replicaWatch) compare() {
	status := w.member.Status()
	round := replicacheck.Round{
		Self:    replicacheck.Member{Node: status.NodeID, Incarnation: status.Incarnation},
		Samples: w.sampler.Samples(),
		Leader:  status.LeaderID,
	}
	for _, m := range status.Members {
		// A removed node still lists its former peers.
		if m.NodeID != status.NodeID && status.Role != cluster.RoleRemoved {
			round.Peers = append(round.Peers, replicacheck.Member{Node: m.NodeID, Incarnation: m.Incarnation})
		}
	}
	w.comparer.Compare(round)
}
