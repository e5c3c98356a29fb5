// Package holds knows how long grants have been held, and parses the key prefixes that have metrics of their own.
//
// The replicated state has no start times. The history has them, unless it is off, the grant reached this node in a
// snapshot or a backup, or a crash lost the history's file. The age is then a lower bound: the time for which this
// process has seen the grant. That bound keeps growing, so every hung holder eventually exceeds its limit.
package holds

import (
	"context"
	"sort"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
)

const (
	sampleInterval = time.Second
	// thinning is the ratio of a sample's age to the gap that may precede it. A lower bound thus loses at most 2 %,
	// and a year takes about a thousand samples.
	thinning = 50
)

// sample says that all tokens up to lastToken had been issued at a monotonic time.
type sample struct {
	lastToken uint64
	at        time.Time
}

// Ages knows the ages of the grants in one table. It is safe for concurrent use.
type Ages struct {
	table   *fsm.Table
	history *history.Recorder

	mu      sync.Mutex
	samples []sample // oldest first
}

// NewAges returns the ages of the grants in table. recorder is nil if the history is off.
func NewAges(table *fsm.Table, recorder *history.Recorder) *Ages {
	return &Ages{table: table, history: recorder}
}

// Run samples the token counter until ctx ends. Tokens increase, so one sample dates all earlier grants.
func (a *Ages) Run(ctx context.Context) {
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			a.observe(a.table.LastToken())
		case <-ctx.Done():
			return
		}
	}
}

func (a *Ages) observe(lastToken uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(a.samples); n > 0 && a.samples[n-1].lastToken == lastToken {
		return
	}
	now := time.Now()
	all := append(a.samples, sample{lastToken, now})
	kept := all[:1]
	for _, s := range all[1:] {
		// The tokens of a dropped sample pass to the next one, which can only make them seem younger.
		if n := len(kept); n > 1 && s.at.Sub(kept[n-2].at) < now.Sub(s.at)/thinning {
			kept = kept[:n-1]
		}
		kept = append(kept, s)
	}
	a.samples = kept
}

// GrantAge returns how long ago a token was granted. Unless exact is set, that is a lower bound.
func (a *Ages) GrantAge(token uint64) (age time.Duration, exact bool) {
	if a.history != nil {
		if age, known := a.history.Age(token); known {
			return age, true
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	i := sort.Search(len(a.samples), func(i int) bool { return a.samples[i].lastToken >= token })
	if i == len(a.samples) {
		return 0, false
	}
	return time.Since(a.samples[i].at), false
}

// FormatAge returns an age in whole seconds as one word, such as "1m30s", or ">=1m30s" for a lower bound. It is
// empty if nothing is known.
func FormatAge(ms int64, exact bool) string {
	age := time.Duration(ms/1000) * time.Second
	switch {
	case exact:
		return age.String()
	case age > 0:
		return ">=" + age.String()
	}
	return ""
}
