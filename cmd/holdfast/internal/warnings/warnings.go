// Package warnings finds what an operator should know in the nodes' statuses. "holdfast status" prints the result, and
// so do "holdfast leader transfer --each" and a production drill.
package warnings

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
)

// Level is the severity of a Warning.
type Level int

// The levels, in order of severity.
const (
	Note     Level = iota // it may be harmless
	Ordinary              // it needs an operator
	Blocking              // it also makes a failover unsafe
)

// Warning is one finding.
type Warning struct {
	Level Level
	Text  string
}

func (w Warning) String() string {
	if w.Level == Note {
		return "note: " + w.Text
	}
	return "warning: " + w.Text
}

// Of returns each warning once. The statuses should have passed AddQuorum and AddSettings.
func Of(statuses []adminclient.NodeStatus) []Warning {
	known := slices.DeleteFunc(slices.Clone(statuses), func(s adminclient.NodeStatus) bool { return !s.Responded() })
	return slices.Concat(problems(known), differences(known), credentials(known), advisories(known))
}

func blockingIf(blocks bool) Level {
	if blocks {
		return Blocking
	}
	return Ordinary
}

// problems includes those of a kind that only a later release knows.
func problems(statuses []adminclient.NodeStatus) (found []Warning) {
	var longestPause time.Duration // the nodes differ a little in what is left
	for _, s := range statuses {
		longestPause = max(longestPause, s.PauseLeft())
	}

	for _, s := range statuses {
		for _, p := range s.Problems {
			if p == adminapi.PauseProblem(s.PauseLeft()) {
				p = adminapi.PauseProblem(longestPause)
			}
			w := Warning{Blocking, escape.Text(p.Text)}
			if !slices.Contains(found, w) {
				found = append(found, w)
			}
		}
	}

	if text := adminclient.QuorumProblem(statuses); text != "" {
		found = append(found, Warning{Blocking, text})
	}
	return found
}

func differences(statuses []adminclient.NodeStatus) (found []Warning) {
	seen := map[string]bool{}
	for _, s := range statuses {
		for _, d := range s.Differences {
			if !seen[d.Setting] {
				seen[d.Setting] = true
				found = append(found, Warning{blockingIf(d.Setting == "access-file"), fmt.Sprintf("%s: %s", d, drift.Advice)})
			}
		}
	}
	return found
}

// credentials warns of failed reloads, and of certificates that should have been renewed.
func credentials(statuses []adminclient.NodeStatus) (found []Warning) {
	now := time.Now()
	var rejected []adminapi.Rejection
	var due []adminapi.Expiry
	for _, s := range statuses {
		rejected = append(rejected, s.RejectedFiles...)
		due = append(due, s.CertificatesDue...)
	}

	for _, text := range adminapi.RejectionWarnings(rejected) {
		found = append(found, Warning{Blocking, text}) // the node may be unable to start with these files
	}

	// Open connections hide that a node's certificate has expired, until the next failover.
	expiredNodes := slices.DeleteFunc(slices.Clone(due), func(e adminapi.Expiry) bool {
		return e.Kind != adminapi.ExpiryNode || e.ExpiresAt.After(now)
	})
	blocking := adminapi.ExpiryWarnings(expiredNodes, now)
	for _, text := range blocking {
		found = append(found, Warning{Blocking, text})
	}
	for _, text := range adminapi.ExpiryWarnings(due, now) {
		if !slices.Contains(blocking, text) {
			found = append(found, Warning{Ordinary, text})
		}
	}
	return found
}

// advisories takes those of each node from one status. Its own is preferred, because the others may be seconds behind.
func advisories(statuses []adminclient.NodeStatus) (found []Warning) {
	source := map[string]int{}
	for i, s := range statuses {
		source[s.Node] = i
	}

	for i, s := range statuses {
		for _, a := range s.Advisories {
			chosen, known := source[a.Node]
			if known && chosen != i {
				continue
			}
			source[a.Node] = i

			level := blockingIf(a.Kind == advisory.DiskFull)
			if a.Kind.MayBeHarmless() {
				level = Note
			}
			found = append(found, Warning{level, escape.Text(a.Text)})
		}
	}
	return found
}
