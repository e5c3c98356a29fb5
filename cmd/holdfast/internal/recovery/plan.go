package recovery

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// margin allows for clocks that differ or are corrected.
const margin = time.Minute

// plan is a recovery from the best survivor, or from a backup.
type plan struct {
	lineage       Lineage
	pause         time.Duration
	safePause     time.Duration // whatever the operator has chosen
	earlierPause  time.Duration
	lease         time.Duration // the longest that a lost grant may have
	recordedLease time.Duration // the longest that the data and the backups show
	givenUp       []Backup      // newer than the plan's source; the newest is first
	shorter       shorterPause
}

// plan needs stopped nodes. rescued are the backups that this and earlier runs have saved from them.
func (s Situation) plan(rescued []Backup) (plan, error) {
	if running := s.nodes.where(Node.isRunning); len(running) > 0 {
		return plan{}, Refuse("found %s running after all nodes were stopped: suspend whatever starts nodes, and repeat the command", running)
	}

	best := s.source()
	p := plan{lease: max(s.longestLease(), best.LongestLease)}
	for _, b := range s.comparedBackups(rescued) {
		p.lease = max(p.lease, b.LongestLease())
	}
	p.recordedLease = p.lease
	for _, b := range rescued { // a backup that --reverted gives up still proves its lease
		p.recordedLease = max(p.recordedLease, b.LongestLease())
	}
	// A revert or a divergence can erase the record on every node.
	if slices.ContainsFunc(s.nodes, s.isReverted) || s.hasDiverged() {
		p.lease = max(p.lease, s.maxLease())
	}

	p.givenUp = s.givenUpBackups(rescued)
	p.earlierPause = s.earlierPause(rescued)
	if s.rebuilds() && !s.Empty { // without a backup, nothing shows which leases were in use
		p.shorter = shorterPause{lease: p.lease, pause: fsm.PauseAfterLoss(p.lease, p.earlierPause)}
	}
	if s.rebuilds() { // a backup has not seen the leases that were first used after it
		p.lease = max(p.lease, s.maxLease())
	}
	p.safePause = fsm.PauseAfterLoss(p.lease, p.earlierPause)
	p.pause = p.safePause
	if s.ChoosesPause() {
		p.pause = timeLeft(s.Until, s.nodes.clock())
	}
	p.lineage = s.newLineage(best, p.pause)
	return p, cmp.Or(s.checkBackups(rescued), s.checkUntil())
}

// describePause says how long the pause is, and why.
func (p plan) describePause(r Request) string {
	switch {
	case r.NoPause:
		return "none, so grants resume at once"
	case r.ChoosesPause():
		return fmt.Sprintf("%v, until %s as you have chosen", p.pause, FormatTime(r.Until))
	case p.pause == p.earlierPause:
		return fmt.Sprintf("%v from the start, because an earlier pause has that much left", p.pause)
	}
	return fmt.Sprintf("%v from the start: the longest lease plus a minute, where minimum holds and the markers of --once count as leases", p.pause)
}

// newLineage returns the directory for a new cluster with that data and at least that pause. An interrupted run may have
// written the usual one with a shorter pause, or with none. No directory is overwritten, so the new one goes inside it.
func (s Situation) newLineage(source Data, pause time.Duration) Lineage {
	n := s.Founder()
	l := s.parentLineage().next(n.ID, source)
	for n.data(l).IsUnstarted() && n.data(l).PauseLeft < pause {
		l = l.next(n.ID, n.data(l))
	}
	return l
}

// comparedBackups returns the operator's backups, and the related ones among the rescued.
func (s Situation) comparedBackups(rescued []Backup) []Backup {
	rescued = slices.DeleteFunc(slices.Clone(rescued), func(b Backup) bool { return !s.isRelated(b) || s.isOfRevertedData(b) })
	return slices.Concat(s.Backups, rescued)
}

// isRelated reports whether a backup is of the source's cluster. For a rebuild, one of its descendants counts too.
// A survivor's descendant may be a cluster that the operator has given up. With --empty the cluster is unknown, so all count.
func (s Situation) isRelated(b Backup) bool {
	id := s.source().ClusterID
	return s.Empty || b.ClusterID == id || (s.FromBackup != nil && b.descendsFrom(id))
}

// givenUpBackups returns the rescued backups that are newer than the source, but whose node is reverted and has no usable data.
// Nothing shows whether such a backup was saved before or after the revert, so the operator must decide.
func (s Situation) givenUpBackups(rescued []Backup) (givenUp []Backup) {
	for _, b := range rescued {
		isNewer := s.Empty || (s.isRelated(b) && b.isNewerThan(s.source()))
		if isNewer && s.isOfRevertedData(b) && !s.data(s.nodes.get(b.Node)).isUsable() {
			givenUp = append(givenUp, b)
		}
	}
	return newestFirst(givenUp)
}

// isOfRevertedData reports whether --reverted gives up a rescued backup along with its node's data. If the node has since
// become a member of another cluster, such as one that was formed empty, the operator means only that cluster.
func (s Situation) isOfRevertedData(b Backup) bool {
	n := s.nodes.get(b.Node)
	hasOtherCluster := s.data(n).isUsable() && s.data(n).ClusterID != b.ClusterID
	return s.isReverted(n) && !hasOtherCluster
}

func newestFirst(backups []Backup) []Backup {
	return slices.SortedStableFunc(slices.Values(backups), func(a, b Backup) int {
		return cmp.Or(cmp.Compare(len(b.Origin.Ancestors), len(a.Origin.Ancestors)), cmp.Compare(b.Index, a.Index))
	})
}

// checkBackups names the newest backup first, which is the one to rebuild from.
func (s Situation) checkBackups(rescued []Backup) error {
	compared := s.comparedBackups(rescued)
	if s.Empty {
		return checkNoBackup(compared)
	}
	for _, b := range newestFirst(compared) {
		if err := s.checkBackup(b); err != nil {
			return err
		}
	}
	return nil
}

// checkNoBackup names the backup that was taken last, because the log indexes of unrelated clusters cannot be compared.
func checkNoBackup(rescued []Backup) error {
	if len(rescued) == 0 {
		return nil
	}
	b := slices.MaxFunc(rescued, func(a, b Backup) int { return a.Taken.Compare(b.Taken) })
	return Refuse("a recovery has saved a backup with %s, taken %s. If it must not be used, move all backups out of %s. Otherwise leave --empty out, and %s",
		plural.Count(b.Locks, "lock"), FormatTime(b.Taken), escape.ShellWord(filepath.Dir(b.File)), b.rebuildAdvice())
}

func (s Situation) checkBackup(b Backup) error {
	best := s.source()
	holder := s.best.ID
	if s.FromBackup != nil {
		holder = s.FromBackup.File
	}

	sameCluster := b.ClusterID == best.ClusterID
	switch {
	case sameCluster && b.Index > best.Index:
		return Refuse("%s is newer than %s, with log index %d against %d: %s", b.File, holder, b.Index, best.Index, b.rebuildAdvice())
	case s.FromBackup != nil && b.descendsFrom(best.ClusterID):
		return Refuse("%s is newer than %s, from whose cluster it descends: %s", b.File, holder, b.rebuildAdvice())
	case !sameCluster && b.Taken.After(best.LastWrite):
		return Refuse("%s has cluster ID %s, and was taken after the last write to %s, which has %s: %s",
			b.File, b.ClusterID, holder, best.ClusterID, seeTwoClusters)
	}
	return nil
}

func (b Backup) rebuildAdvice() string {
	return "repeat the command with --from-backup " + escape.ShellWord(b.File) + "; " + seeRebuild
}

// longestLease returns the longest lease that any node's data records.
func (s Situation) longestLease() (lease time.Duration) {
	for _, n := range s.nodes.reached() {
		lease = max(lease, s.data(n).LongestLease)
	}
	return lease
}

// maxLease returns the highest --max-lease of the nodes.
func (s Situation) maxLease() (lease time.Duration) {
	for _, n := range s.nodes {
		lease = max(lease, n.maxLease())
	}
	return lease
}

func (s Situation) hasDiverged() bool {
	return slices.ContainsFunc(s.nodes, func(n Node) bool { return s.data(n).Diverged })
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// FormatTime returns a time as --no-grants-until takes it.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
