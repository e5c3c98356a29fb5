// Package advisory warns of conditions that do no harm yet, but will at the next log segment or leader change.
//
// An advisory is only shown. Unlike a problem (see package problem), it is nothing that released scripts and hooks act
// on, and it affects neither readiness nor elections.
package advisory

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-lock/holdfast/internal/bytesize"
)

// Kind classifies an Advisory. The values appear in JSON, so they must not change.
type Kind string

const (
	// DiskLow means that the disk of the data directory is nearly full.
	DiskLow Kind = "disk_low"
	// DiskFull means that it has no room for the next log segment, at which the node will exit.
	DiskFull Kind = "disk_full"
	// NoSessions means that a follower has no clients, while another has many. They may just not list it.
	NoSessions Kind = "no_sessions"
	// JobsEvicted means that the full index of jobs has recently lost a scheduled or repeated job.
	JobsEvicted Kind = "jobs_evicted"
)

// MayBeHarmless reports whether an advisory of this kind can also occur in a healthy cluster.
func (k Kind) MayBeHarmless() bool { return k == NoSessions || k == JobsEvicted }

// manySessions is more than a few commands and health checks account for.
const manySessions = 8

// Advisory is one such condition.
type Advisory struct {
	Kind Kind   `json:"kind"`
	Node string `json:"node"`
	Text string `json:"text"` // the cause and the remedy; it names the node, and has no final period
}

// Report is what a member tells the others about itself.
type Report struct {
	Node     string `json:"node"`
	Disk     Disk   `json:"disk"`
	Follows  bool   `json:"follows"` // as a voter
	Sessions int    `json:"sessions"`
}

// Find returns the advisories for the members of a cluster.
func Find(members []Report) []Advisory {
	return append(checkDisks(members), checkSessions(members)...)
}

func checkDisks(members []Report) (found []Advisory) {
	for _, m := range members {
		var free string
		switch {
		case m.Disk.LowOnBytes() && m.Disk.LowOnInodes():
			free = fmt.Sprintf("%s and %d inodes", bytesize.Format(int(*m.Disk.Bytes)), *m.Disk.Inodes)
		case m.Disk.LowOnBytes():
			free = bytesize.Format(int(*m.Disk.Bytes))
		case m.Disk.LowOnInodes():
			free = fmt.Sprintf("%d inodes", *m.Disk.Inodes)
		default:
			continue
		}

		kind := DiskLow
		effect := "a node exits when its disk is full"
		if m.Disk.full() {
			kind = DiskFull
			effect = "the node will exit at its next log segment"
		}
		text := fmt.Sprintf("the disk of %s has only %s free, and %s: enlarge it, or move unrelated files elsewhere", m.Node, free, effect)
		found = append(found, Advisory{kind, m.Node, text})
	}
	return found
}

// checkSessions compares only followers, because a load balancer sends all clients to the leader.
func checkSessions(members []Report) (found []Advisory) {
	followers := slices.DeleteFunc(slices.Clone(members), func(m Report) bool { return !m.Follows })
	for _, m := range followers {
		busiest := slices.MaxFunc(followers, func(a, b Report) int { return cmp.Compare(a.Sessions, b.Sessions) })
		if m.Sessions == 0 && busiest.Sessions >= manySessions {
			text := fmt.Sprintf(`follower %s has no client sessions, while %s has %d: "holdfast leader transfer --each" tests whether clients can reach it`,
				m.Node, busiest.Node, busiest.Sessions)
			found = append(found, Advisory{NoSessions, m.Node, text})
		}
	}
	return found
}
