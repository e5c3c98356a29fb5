package adminapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Rejection is a change of files that a node has failed to load. It omits the cause, which can quote the access file:
// anyone who may read the status sees it.
type Rejection struct {
	Node string `json:"node"`
	What string `json:"what"` // such as "client access rules"
}

// RejectionWarnings returns a sentence for each kind of file, with the nodes that have rejected it.
func RejectionWarnings(list []Rejection) (warnings []string) {
	nodes := map[string][]string{}
	for _, r := range list {
		nodes[r.What] = append(nodes[r.What], r.Node)
	}

	for _, what := range slices.Sorted(maps.Keys(nodes)) {
		slices.Sort(nodes[what])
		warnings = append(warnings, fmt.Sprintf("the new %s were rejected by %s, so they are not fully in effect: "+
			"see the cause in the node's log, and correct the files before it restarts or, if they are valid, finish the node's upgrade",
			what, strings.Join(slices.Compact(nodes[what]), ", ")))
	}
	return warnings
}
