package recovery

import (
	"crypto/sha256"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Lineage is the part of a data directory's path that recoveries have added, such as "/recovered-from-n1-0a1b2c3d4e".
// It has one element for each, and is the same on all nodes. It is empty before the first recovery.
type Lineage string

var recoveredName = regexp.MustCompile(`^recovered-from-(.+)-[0-9a-f]{10}$`)

// SplitDir splits a data directory into the one that the operator has chosen, and the rest.
func SplitDir(dir string) (base string, l Lineage) {
	dir = path.Clean(dir)
	base = dir
	for recoveredName.MatchString(path.Base(base)) {
		base = path.Dir(base)
	}
	return base, Lineage(strings.TrimPrefix(dir, base))
}

// In returns the data directory under a base directory.
func (l Lineage) In(base string) string { return path.Join(base, string(l)) }

// Includes reports whether l is other, or descends from it.
func (l Lineage) Includes(other Lineage) bool {
	return strings.HasPrefix(string(l)+"/", string(other)+"/")
}

// next returns the lineage after a recovery from a node's data.
func (l Lineage) next(node string, d Data) Lineage {
	sum := sha256.Sum256(fmt.Appendln(nil, d.ClusterID, d.Incarnation, d.Term, d.Index))
	return Lineage(fmt.Sprintf("%s/recovered-from-%s-%x", l, node, sum[:5]))
}

// survivor returns the node that the latest recovery was made from, or "".
func (l Lineage) survivor() string {
	m := recoveredName.FindStringSubmatch(path.Base(string(l)))
	if m == nil {
		return ""
	}
	return m[1]
}

// WithoutPlans returns l without its latest recoveries, as far as their survivors prove that those have never served.
func (l Lineage) WithoutPlans(nodes Nodes) Lineage {
	for l != "" && nodes.get(l.survivor()).data(l).IsUnstarted() {
		l = l.parent()
	}
	return l
}

// parent returns the lineage before the latest recovery, of which l must have one.
func (l Lineage) parent() Lineage { return l[:strings.LastIndex(string(l), "/")] }

// withAncestors returns l and the lineages of the recoveries before it.
func (l Lineage) withAncestors() (all []Lineage) {
	for ; l != ""; l = l.parent() {
		all = append(all, l)
	}
	return all
}

// includesRebuild reports whether one of the recoveries in l was made from the backup.
func (l Lineage) includesRebuild(b Backup) bool {
	return slices.ContainsFunc(l.withAncestors(), func(step Lineage) bool { return step == step.parent().next(step.survivor(), b.data()) })
}
