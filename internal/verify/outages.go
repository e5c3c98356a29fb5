package verify

import (
	"sort"
	"time"
)

// serviceGap is the shortest gap between replies that Late counts as an outage.
const serviceGap = 100 * time.Millisecond

// outages are the gaps in a history. Each one may have been a leader change, which stops the cluster clock.
type outages struct {
	gaps []Gap         // in order of time
	calm time.Duration // see Lateness.Calm
}

// split returns the outages that had ended by t, and the rest.
func (o outages) split(t time.Duration) (ended, rest outages) {
	n := sort.Search(len(o.gaps), func(i int) bool { return o.gaps[i].To > t })
	return outages{o.gaps[:n], o.calm}, outages{o.gaps[n:], o.calm}
}

// allowance returns the most by which one outage postpones an expiry.
func (o outages) allowance(g Gap) time.Duration { return g.To - g.From + o.calm }

// allowanceBefore returns the total allowance for the outages that began before t.
func (o outages) allowanceBefore(t time.Duration) (total time.Duration) {
	for _, g := range o.gaps {
		if g.From >= t {
			break
		}
		total += o.allowance(g)
	}
	return total
}

// prolong returns the latest end of a lease that would run from start to end without the outages.
func (o outages) prolong(start, end time.Duration) time.Duration {
	if end == forever {
		return forever
	}

	length := end - start
	_, later := o.split(start)
	for _, g := range later.gaps {
		if g.From >= end {
			break
		}
		// The cluster clock never goes back behind the entry that started the lease, so at most the whole lease
		// remains after an outage.
		end = min(end+o.allowance(g), g.To+length)
	}
	return end
}
