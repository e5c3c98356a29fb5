package drill

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// Subject says which cluster a drill has tested, and with which program. Fields that are unknown are empty.
type Subject struct {
	Cluster      string `json:"cluster"`
	ClusterID    string `json:"cluster_id"`
	DrillVersion string `json:"drill_version"`
}

// Tested names the cluster and the versions that its nodes run.
func (r *Report) Tested() string {
	var versions []string
	for _, n := range r.Nodes {
		if n.Version != "" && !slices.Contains(versions, n.Version) {
			versions = append(versions, n.Version)
		}
	}

	text := "cluster " + cmp.Or(r.Cluster, "of unknown name")
	if r.ClusterID != "" {
		text += " (ID " + r.ClusterID + ")"
	}
	if len(versions) == 0 {
		return escape.Text(text) + ", version unknown: --admin-endpoints reached no node"
	}
	return escape.Text(text + ", version " + strings.Join(versions, " and "))
}

// The kinds of lock that a drill can check.
const (
	kindExclusive = "exclusive locks"
	kindSemaphore = "semaphores"
	kindReadWrite = "read/write locks"
	kindDelayed   = "delayed releases"
)

var allKinds = []string{kindExclusive, kindSemaphore, kindReadWrite, kindDelayed}

// lockKinds returns the kinds that the cluster granted in a history.
func lockKinds(h *verify.History) []string {
	seen := map[string]bool{}
	for i := range h.Ops {
		op := &h.Ops[i]
		switch {
		case op.Result == verify.Released && op.Delay > 0:
			seen[kindDelayed] = true
		case op.Result != verify.Acquired:
		case op.Limit <= 1:
			seen[kindExclusive] = true
		case op.Limit == verify.Unlimited:
			seen[kindReadWrite] = true
		default:
			seen[kindSemaphore] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(allKinds), func(kind string) bool { return !seen[kind] })
}

// LockKinds returns the kinds of lock that any scenario has checked.
func (r *Report) LockKinds() []string {
	return slices.DeleteFunc(slices.Clone(allKinds), func(kind string) bool {
		return !slices.ContainsFunc(r.Scenarios, func(s *Result) bool { return slices.Contains(s.LockKinds, kind) })
	})
}

// Checked lists the kinds of lock that were checked, and those that were not.
func (r *Report) Checked() string {
	kinds := r.LockKinds()
	rest := slices.DeleteFunc(slices.Clone(allKinds), func(kind string) bool { return slices.Contains(kinds, kind) })

	text := "checked: " + cmp.Or(strings.Join(kinds, ", "), "nothing")
	if len(rest) > 0 {
		text += "; not checked: " + strings.Join(rest, ", ")
	}
	return text
}
