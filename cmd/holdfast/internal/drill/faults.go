package drill

import "time"

// fault is something that a command does to one node.
type fault struct {
	name           string
	effect         string // completes "the command did not ... the node"
	inject, revert command
	// shows reports whether a node has the fault's symptom.
	shows func(before, now observation) bool
	// delay is how long the node may go on answering after the command has returned.
	delay time.Duration
}

var (
	faultKill = &fault{
		name: "kill -9", effect: "kill", shows: ended, delay: time.Second,
		inject: command{stopFlag, sigKill}, revert: startCommand,
	}
	faultStop = &fault{
		name: "stop", effect: "stop", shows: ended, delay: 11 * time.Second, // above the default --shutdown-grace
		inject: command{stopFlag, sigTerm}, revert: startCommand,
	}
	faultPause = &fault{
		name: "frozen", effect: "pause", shows: paused,
		inject: command{stopFlag, sigStop}, revert: command{stopFlag, sigCont},
	}
	faultCut = &fault{
		name: "cut off", effect: "isolate", shows: isolated,
		inject: command{flag: cutFlag}, revert: command{flag: healFlag},
	}
)

func (f *fault) endsProcess() bool { return f.revert == startCommand }

// ended also holds for a node that its supervisor has restarted before the drill could see it down.
func ended(before, now observation) bool { return !now.answers() || now.restartedSince(before) }

func paused(_, now observation) bool { return now.state == stateSilent }

func isolated(before, now observation) bool {
	return now.state == stateNoLeader && !now.restartedSince(before)
}

// evidence is what the client ports showed of one fault on one node.
type evidence struct {
	Round    int       `json:"round"`
	Fault    string    `json:"fault"`
	Node     string    `json:"node"`
	Time     time.Time `json:"time"` // when the command began
	Observed bool      `json:"observed"`
	Text     string    `json:"text"`
}

// unobservedError reports that a command succeeded without causing its fault on the intended node alone.
type unobservedError struct{ text string }

func (e *unobservedError) Error() string { return e.text }
