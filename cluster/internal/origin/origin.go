// Package origin describes where a cluster's locks have come from.
//
// A cluster is either formed empty or recovered from another, and backups of further clusters can be restored into it.
// Those clusters and their ancestors are its ancestors. Released nodes accept no new field in the log, so the members
// exchange what they know in probes. Knowledge only grows, so they agree in whatever order they [Origin.Merge] it.
package origin

import (
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// maxAncestors keeps an Origin small enough for a probe.
const maxAncestors = 256

// Origin is what a node knows of its cluster's descent. The zero value knows nothing, as in a cluster that was formed by
// release 0.8 or earlier. The JSON form is stored in data directories and backups. The type must stay comparable, because
// backup.Manifest is.
type Origin struct {
	Recorded  bool   `json:"recorded,omitempty"`  // the record goes back to the cluster's bootstrap or recovery
	Ancestors string `json:"ancestors,omitempty"` // cluster IDs, sorted and separated by spaces
	Partial   bool   `json:"partial,omitempty"`   // the ancestors may have ancestors that are not listed
}

// Empty returns the origin of a cluster that has just been formed without locks.
func Empty() Origin { return Origin{Recorded: true} }

// Complete reports whether the cluster has no ancestors other than the listed ones.
func (o Origin) Complete() bool { return o.Recorded && !o.Partial }

// Merge combines two records of the same cluster.
func (o Origin) Merge(other Origin) Origin {
	ancestors := strings.Fields(o.Ancestors + " " + other.Ancestors)
	slices.Sort(ancestors)
	ancestors = slices.Compact(ancestors)

	overflows := len(ancestors) > maxAncestors
	if overflows {
		ancestors = ancestors[:maxAncestors]
	}
	return Origin{
		Recorded:  o.Recorded || other.Recorded,
		Ancestors: strings.Join(ancestors, " "),
		Partial:   o.Partial || other.Partial || overflows,
	}
}

// Cluster is a cluster with its origin.
type Cluster struct {
	ID     string // empty for a recovered cluster that has never served
	Origin Origin
}

// NewCluster returns the cluster with the given ID, which is zero if it has never served.
func NewCluster(id serverid.ClusterID, o Origin) Cluster {
	if !id.Known() {
		return Cluster{Origin: o}
	}
	return Cluster{ID: id.String(), Origin: o}
}

// Inheritance returns what another cluster merges into its origin when it takes over the locks of c.
func (c Cluster) Inheritance() Origin {
	return Origin{Ancestors: strings.Join(c.family(), " "), Partial: !c.Origin.Complete()}
}

// Recovered returns the origin of a cluster that is recovered from c.
func (c Cluster) Recovered() Origin { return Empty().Merge(c.Inheritance()) }

// family returns the IDs of the cluster and of its known ancestors.
func (c Cluster) family() []string { return strings.Fields(c.Origin.Ancestors + " " + c.ID) }

// IsStrangerTo reports whether c is known to have none of the other cluster's locks: all its ancestors are on record, and
// the two families have no cluster in common. The other's record need not be complete.
func (c Cluster) IsStrangerTo(other Cluster) bool {
	relatives := other.family()
	related := slices.ContainsFunc(c.family(), func(id string) bool { return slices.Contains(relatives, id) })
	return c.Origin.Complete() && !related
}
