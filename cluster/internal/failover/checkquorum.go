package failover

import (
	"time"

	"github.com/hashicorp/raft"
)

// maxStepsWithoutQuorum gives the voters time to answer after a pause of this process, and lets Raft's own check come first.
// It does not grow with the heartbeat timeout: by then the voters are electing a successor, at which the leases run down.
const maxStepsWithoutQuorum = 3

// A QuorumWatch is the check quorum rule. Raft checks its leader lease in its main loop, which can hang with the disk. A leader
// that has also lost its peers would go on answering its clients' pings, so they would not renew at its successor.
// A QuorumWatch lasts for one term.
type QuorumWatch struct {
	env  *Env
	term uint64

	elected            time.Time // counts as an answer from every voter, as in Raft
	previousStep       time.Time
	stepsWithoutQuorum int // in a row
}

// NewQuorumWatch returns the watch for a node that has just been elected in a term.
func NewQuorumWatch(env *Env, term uint64) *QuorumWatch {
	now := time.Now()
	return &QuorumWatch{env: env, term: term, elected: now, previousStep: now}
}

// Step must be called once per health.StallStep, even during a handover. It reports whether it has ended the term.
func (w *QuorumWatch) Step() (ended bool) {
	// No answer is read while this process is paused, so the time since the previous step does not count against a voter.
	since := w.previousStep.Add(-w.env.HeartbeatTimeout)
	w.previousStep = time.Now()

	answered, voters := w.countVoters(since)
	if answered > voters/2 {
		w.stepsWithoutQuorum = 0
		return false
	}
	w.stepsWithoutQuorum++
	if w.stepsWithoutQuorum < maxStepsWithoutQuorum {
		return false
	}

	w.env.Transport.StepDown(w.term) // first, because the log may be on the disk that hangs
	w.env.Log.Warn("no quorum answers this leader, stepping down", "answering_voters", answered, "voters", voters)
	return true
}

// countVoters uses Raft's latest configuration, because the links of the [PeerMonitor] lag behind a membership change.
func (w *QuorumWatch) countVoters(since time.Time) (answered, voters int) {
	for _, server := range w.env.Raft.Servers() {
		if server.Suffrage != raft.Voter {
			continue
		}
		voters++

		isSelf := server.ID == w.env.Self.ID()
		isSilent := w.elected.Before(since) && w.env.Transport.LastAnswer(server.ID).Before(since)
		if isSelf || !isSilent {
			answered++
		}
	}
	return answered, voters
}
