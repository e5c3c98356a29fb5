package health

import (
	"cmp"
	"slices"
	"time"
)

// Window is the time that one Report covers.
const Window = 400 * time.Millisecond

const (
	// A follower wins a round if it would commit factor times faster than the leader and save at least minGain.
	// That is a little more than one lost packet adds to the mean of a window.
	factor  = 3
	minGain = 6 * time.Millisecond

	// The leader hands over to a follower that has won winsNeeded of the last roundsKept rounds, and stops
	// measuring after quietRounds in a row without a winner. A round without some voter's report counts half.
	winsNeeded  = 6
	roundsKept  = 8
	quietRounds = 4

	// minDelay is the shortest delay that makes a leader suspect itself. After measurements that found no better
	// leader, the delay must double or retryAfter must pass, so a cluster of distant nodes rarely measures.
	minDelay    = 10 * time.Millisecond
	severeDelay = 100 * time.Millisecond // see Delays
	retryAfter  = 20 * time.Second

	// The pause after a handover doubles from firstPause to maxPause. It starts over when streakEnds has
	// passed after a pause.
	firstPause = 10 * time.Second
	maxPause   = 10 * time.Minute
	streakEnds = time.Minute
)

// Policy makes the decisions of one leader in one term.
type Policy struct {
	leader string

	wins  [][]Estimate // the winners of the recent rounds, oldest first
	quiet float64      // rounds since one had a winner

	clearedAt   time.Time     // when measurements last found no better leader
	lowestDelay time.Duration // since those measurements began

	streak       int // of the latest handover in the cluster
	handedOverAt time.Time
}

// NewPolicy returns the Policy of the node with the given ID.
func NewPolicy(leader string) *Policy { return &Policy{leader: leader} }

// Suspect reports whether the voters should start to measure. The leader calls it once per Window, also while
// they do. delay is how long its commits may have waited, and cpuShare the part of its machine's CPUs that it used.
func (p *Policy) Suspect(now time.Time, delay time.Duration, cpuShare float64) bool {
	p.lowestDelay = min(p.lowestDelay, delay)
	saturated := cpuShare*(factor+1) > 1 // measuring would only cost throughput
	explained := now.Sub(p.clearedAt) < retryAfter && delay < 2*p.lowestDelay
	if delay < minDelay || saturated || explained {
		return false
	}
	if len(p.wins) == 0 {
		p.lowestDelay = delay
	}
	return true
}

// Delays filters the longest delays of consecutive windows from one source, such as the RPCs to one follower.
// Measuring costs a few percent of a core, so the hiccups of a healthy machine must not start it.
type Delays [3]time.Duration

// Add records a window, and returns the longest recent delay that either recurred or was severe. It remembers a few
// windows, because random loss often spares a link in one.
func (d *Delays) Add(longest time.Duration) time.Duration {
	*d = Delays{longest, d[0], d[1]}
	sorted := *d
	slices.Sort(sorted[:])
	if sorted[2] >= severeDelay {
		return sorted[2]
	}
	return sorted[1]
}

// Decision is the result of a round. The zero value means that the voters keep measuring.
type Decision struct {
	Cleared  bool // no follower is faster
	Handover *Handover
}

// Handover is the decision to transfer leadership, with the evidence of the last round.
type Handover struct {
	From, To Estimate
	Streak   int // for the leader's later Reports
}

// Judge decides on one more round of reports, including the leader's own.
func (p *Policy) Judge(now time.Time, r Round) Decision {
	for _, report := range r.Reports {
		if at := now.Add(-report.Since); report.Streak > 0 && at.After(p.handedOverAt) {
			p.streak = report.Streak
			p.handedOverAt = at
		}
	}
	if r.Reports[p.leader].Stalled {
		return Decision{} // one stall must not count once per window; see Stalls
	}
	own, winners := p.winners(r)
	p.wins = append(p.wins[max(len(p.wins)-roundsKept+1, 0):], winners)
	switch {
	case len(winners) > 0:
		p.quiet = 0
	case len(r.Reports) < r.Voters:
		p.quiet += 0.5
	default:
		p.quiet++
	}
	if p.quiet >= quietRounds {
		*p = Policy{leader: p.leader, clearedAt: now, lowestDelay: p.lowestDelay} // later reports repeat the streak
		return Decision{Cleared: true}
	}
	since := now.Sub(p.handedOverAt)
	for _, winner := range winners {
		if since >= Pause(p.streak) && p.countWins(winner.Node) >= winsNeeded {
			p.wins = nil
			p.streak = NextStreak(p.streak, since)
			p.handedOverAt = now
			return Decision{Handover: &Handover{From: own, To: winner, Streak: p.streak}}
		}
	}
	return Decision{}
}

// winners returns the leader's estimate, and those of the followers that beat it, fastest first.
func (p *Policy) winners(r Round) (own Estimate, winners []Estimate) {
	own, ok := r.estimate(p.leader)
	if !ok {
		return own, nil
	}
	for node, report := range r.Reports {
		leading := max(r.Reports[p.leader].CPUUsed-report.CPUUsed, 0)
		able := report.UpToDate && report.CPUAvailable >= report.CPUUsed+factor*leading
		if e, ok := r.estimate(node); ok && able && own.Commit >= max(factor*e.Commit, e.Commit+minGain) {
			winners = append(winners, e)
		}
	}
	slices.SortFunc(winners, fastestFirst)
	return own, winners
}

func fastestFirst(a, b Estimate) int {
	return cmp.Or(cmp.Compare(a.Commit, b.Commit), cmp.Compare(a.Node, b.Node), cmp.Compare(a.RoundTrip, b.RoundTrip))
}

func (p *Policy) countWins(node string) (count int) {
	for _, winners := range p.wins {
		if slices.ContainsFunc(winners, func(e Estimate) bool { return e.Node == node }) {
			count++
		}
	}
	return count
}

// NextStreak returns the streak of a handover that comes the given time after the last one.
func NextStreak(streak int, since time.Duration) int {
	if since >= Pause(streak)+streakEnds {
		return 1
	}
	return streak + 1
}

// Pause returns the least time between the last handover of a streak and the next.
func Pause(streak int) time.Duration {
	if streak <= 0 {
		return 0
	}
	return min(firstPause<<min(streak-1, 16), maxPause)
}
