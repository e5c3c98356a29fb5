// Package drift detects members whose access rules or settings differ. The leader's apply to all clients, so such a
// difference has no effect until a leader change, which then disconnects clients or refuses their renewals.
//
// Every node polls the others. The result is only reported: it never affects elections or requests.
package drift

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// Interval is the time between comparisons.
	Interval = 5 * time.Second
	// Rounds is the number of consecutive comparisons in which a setting must differ before it is reported, which
	// leaves time to copy a file to every node.
	Rounds = 3
)

// Settings are the values that must agree, by flag name. A file is represented by its digest.
type Settings map[string]string

// Unset is the value of a setting that is not in effect.
const Unset = "unset"

// Difference is a setting on which the members disagree.
type Difference struct {
	Setting string              `json:"setting"`
	Values  map[string][]string `json:"values"` // the sorted names of the members that have each value
}

// String names the members that have each value, in the order of their names.
func (d Difference) String() string {
	var groups []string
	for value, nodes := range d.Values {
		groups = append(groups, strings.Join(nodes, ", ")+": "+value)
	}
	slices.Sort(groups)
	return fmt.Sprintf("--%s differs between nodes (%s)", d.Setting, strings.Join(groups, "; "))
}

// Advice follows a list of differences.
const Advice = "make the nodes agree, or clients can lose access and locks at the next leader change"

// Report is the body of /v1/settings.
type Report struct {
	Settings    Settings     `json:"settings"` // this node's
	Differences []Difference `json:"differences"`
}

// Monitor compares one node's settings with those of the other members. Set its fields before Run.
type Monitor struct {
	Node    string
	Own     func() Settings
	Members func() []string
	// Fetch returns another member's settings, or nil if it is unreachable.
	Fetch func(ctx context.Context, node string) Settings
	// Polled, if not nil, is called after each round of Fetch.
	Polled func()
	Log    *slog.Logger

	streaks map[string]int // consecutive comparisons in which a setting has differed

	mu      sync.Mutex
	lasting []Difference
}

// Report returns the node's settings and the lasting differences, without waiting for other members.
func (m *Monitor) Report() Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	return Report{m.Own(), append([]Difference{}, m.lasting...)}
}

// Run compares until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	var known map[string]Settings
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			known = m.poll(ctx, known)
			m.record(Compare(known))
			if m.Polled != nil {
				m.Polled()
			}
		}
	}
}

// poll returns the settings by member. One that does not answer keeps its last, so that a lossy link does not
// clear an alert.
func (m *Monitor) poll(ctx context.Context, last map[string]Settings) map[string]Settings {
	ctx, cancel := context.WithTimeout(ctx, Interval)
	defer cancel()
	others := slices.DeleteFunc(m.Members(), func(node string) bool { return node == m.Node })
	answers := make([]Settings, len(others))
	var wg sync.WaitGroup
	for i, node := range others {
		wg.Go(func() {
			answers[i] = m.Fetch(ctx, node)
			if answers[i] == nil {
				answers[i] = last[node]
			}
		})
	}
	wg.Wait()
	all := map[string]Settings{m.Node: m.Own()}
	for i, node := range others {
		all[node] = answers[i]
	}
	return all
}

// Compare returns the differences, sorted by setting. A member's version may lack a setting, which is no difference.
func Compare(members map[string]Settings) (found []Difference) {
	values := map[string]map[string][]string{}
	for _, node := range slices.Sorted(maps.Keys(members)) {
		for setting, value := range members[node] {
			if values[setting] == nil {
				values[setting] = map[string][]string{}
			}
			values[setting][value] = append(values[setting][value], node)
		}
	}
	for _, setting := range slices.Sorted(maps.Keys(values)) {
		if len(values[setting]) > 1 {
			found = append(found, Difference{setting, values[setting]})
		}
	}
	return found
}

func (m *Monitor) record(found []Difference) {
	streaks := map[string]int{}
	for _, d := range found {
		streaks[d.Setting] = m.streaks[d.Setting] + 1
		if streaks[d.Setting] == Rounds {
			m.Log.Warn("settings differ; "+Advice, "difference", d.String())
		}
	}
	for setting, streak := range m.streaks {
		if streak >= Rounds && streaks[setting] == 0 {
			m.Log.Info("settings agree again", "setting", setting)
		}
	}
	m.streaks = streaks
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lasting = slices.DeleteFunc(found, func(d Difference) bool { return streaks[d.Setting] < Rounds })
}
