package recovery

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/internal/bytesize"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// A rebuild is a recovery whose survivor is a backup. This file has the rules that compare the backup with the nodes.
// Without a backup, a stand-in takes its place. It has the same contents in every run, so a repeat is recognized in the same way.

// ErrNoDisk is the refusal of a rebuild that has no node to write to.
const ErrNoDisk = Refusal("no node has a disk within reach, and a rebuild needs one: provide one, and repeat the command")

func (b Backup) data() Data {
	return Data{ClusterID: b.ClusterID, Index: b.Index, LastWrite: b.Taken, Locks: b.Locks, LongestLease: b.LongestLease(), PauseLeft: b.PauseLeft()}
}

// isNewerThan reports whether the backup is of a later state of the data's cluster, or of a descendant.
func (b Backup) isNewerThan(d Data) bool {
	if d.ClusterID == b.ClusterID {
		return b.Index > d.Index
	}
	return b.descendsFrom(d.ClusterID)
}

func (b Backup) descendsFrom(clusterID string) bool {
	return slices.Contains(strings.Fields(b.Origin.Ancestors), clusterID)
}

// rebuilds reports whether a backup has yet to be written.
func (s Situation) rebuilds() bool { return s.FromBackup != nil && !s.isCommitted() }

// rebuildWords are the parts of messages that differ between a rebuild with a backup and one without.
type rebuildWords struct{ flag, source, loss string }

func (r Request) rebuildWords() rebuildWords {
	if r.Empty {
		return rebuildWords{flag: "--empty", source: "without a backup", loss: "All its locks are then lost"}
	}
	return rebuildWords{flag: "--from-backup", source: "from " + r.FromBackup.File, loss: "The backup lacks all later grants"}
}

// checkNothingNewer refuses if a disk may have locks that the backup lacks.
func (s Situation) checkNothingNewer() error {
	b := *s.FromBackup
	words := s.rebuildWords()
	// --reverted does not count here, because a repeated command line means the data from before the rebuild.
	rebuilt := s.nodes.where(func(n Node) bool { return s.isRecovered() && s.data(n).isUsable() })
	if len(rebuilt) > 0 {
		return Refuse("the cluster has been rebuilt %s already, and these nodes have its newer data: %s. "+
			"Repeat the command without %s, --lost and --reverted. If that data is damaged or reverted, "+
			seeRebuild, words.source, rebuilt, words.flag)
	}
	if s.Empty && len(s.survivors) > 0 {
		return Refuse("these nodes have usable data, whose locks --empty would lose: %s. Repeat the command without --empty. "+
			"Only if a node's data must not be used, name the node in --reverted", s.survivors)
	}

	const remedy = "To use the node's data, repeat the command without --from-backup. To give that data up, name the node in --reverted"
	for _, n := range s.survivors {
		switch d := s.data(n); {
		case b.isNewerThan(d):
		case d.ClusterID == b.ClusterID:
			return Refuse("%s has log index %d, and %s has %d, so the backup is not newer. %s", n.ID, d.Index, b.File, b.Index, remedy)
		default:
			return Refuse("%s has cluster ID %s, from which %s does not descend, so it may have newer locks: %s. %s",
				n.ID, d.ClusterID, b.File, seeTwoClusters, remedy)
		}
	}
	return nil
}

// checkEarlierRebuild refuses if a cluster was rebuilt from this backup. No look proves that its newer locks are gone:
// a volume that is not mounted, or has lost its claim, looks like an empty disk.
// --lost and --reverted do not count, because the command line of that rebuild may have both. It cannot have named the
// directory that it was about to create, so that name is the operator's word for a new loss.
func (s Situation) checkEarlierRebuild() error {
	rebuilt := s.earlierRebuild()
	if rebuilt == "" {
		return nil
	}

	isNamed := func(n Node) bool { return n.dir(rebuilt) == path.Clean(s.LostDir) }
	if slices.ContainsFunc(s.nodes, isNamed) { // on hosts, the nodes can differ in their base directory
		return nil
	}

	// No punctuation follows the directory, because it would be copied along.
	flag := "--lost-dir " + escape.ShellWord(s.nodes[0].dir(rebuilt))
	override := "Add " + flag
	if s.LostDir != "" {
		override = "Your --lost-dir names another directory. Replace it with " + flag
	}
	place := "a volume that is not mounted"
	if unexamined := s.nodes.where(Node.isUnexamined); len(unexamined) > 0 {
		place = fmt.Sprintf("the disks of %s, which could not be examined, or on %s", unexamined, place)
	}
	words := s.rebuildWords()
	return Refuse("the cluster has been rebuilt %s before, and its newer locks may be on %s: bring that data back, and repeat the command. "+
		"%s only if it is gone for good. %s",
		words.source, place, override, words.loss)
}

// earlierRebuild returns the latest lineage that descends from a rebuild from this backup and may have served, or "".
func (s Situation) earlierRebuild() Lineage {
	lineages := []Lineage{s.parentLineage()}
	for _, l := range s.earlierPlans() { // a host may have settings from another copy of the setup directory
		lineages = append(lineages, l.WithoutPlans(s.nodes))
	}
	for _, l := range lineages {
		if l.includesRebuild(*s.FromBackup) {
			return l
		}
	}
	return ""
}

// rebuildTarget returns the node that gets the backup, or the zero Node. It avoids a disk that has corrupted its data.
func (s Situation) rebuildTarget() Node {
	able := s.nodes.reached()
	sound := able.where(func(n Node) bool { return s.data(n).isUsable() || !s.data(n).hasServed() })
	return slices.Concat(sound, able, Nodes{{}})[0]
}

// checkTarget refuses unless the nodes can take the backup.
func (s Situation) checkTarget() error {
	if len(s.nodes.reached()) == 0 {
		return ErrNoDisk
	}

	b := s.FromBackup
	for _, n := range s.nodes.reached() {
		budget := cmp.Or(n.MemoryBudget, n.Host.MemoryBudget)
		if budget > 0 && b.TableBytes > backup.RestoreLimit(budget) {
			return Refuse("the %d locks of %s need %s, but %s has a memory budget of %s: give the nodes more memory (see --memory-budget)",
				b.Locks, b.File, bytesize.Format(b.TableBytes), n.ID, bytesize.Format(budget))
		}
	}
	return nil
}

// parentLineage returns the lineage in which the new directory is created. For a rebuild, the settings can name a later one
// than any disk shows. Its name must not be used again, because an absent node may have that cluster's data in it.
func (s Situation) parentLineage() Lineage {
	parent := s.current
	for _, l := range s.earlierPlans() {
		if served := l.WithoutPlans(s.nodes); served.Includes(parent) {
			parent = served
		}
	}
	return parent
}
