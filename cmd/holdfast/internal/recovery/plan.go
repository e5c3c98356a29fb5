package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

// margin allows for clocks that differ or are corrected. It is within what "serve --check-config" accepts beyond --max-lease.
const margin = time.Minute

// PauseEnd returns when grants may resume, if the old nodes were all off at the given time.
func PauseEnd(off time.Time, longestLease time.Duration) time.Time {
	return off.Add(longestLease + margin).UTC().Truncate(time.Second)
}

// Settings are what a recovery gives every node, along with join-only.
type Settings struct {
	Lineage       Lineage
	NoGrantsUntil time.Time // zero = no pause
}

// plan is a recovery from the best survivor, or from a backup.
type plan struct {
	Settings
	lease         time.Duration // the longest that a lost grant may have
	recordedLease time.Duration // the longest that the data and the backups show
	safeEnd       time.Time     // of the pause, whatever the operator has chosen
	givenUp       []Backup      // newer than the plan's source; the newest is first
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
	p.Lineage = s.parentLineage().next(s.Founder().ID, best)
	// A pause that is still on protects the grants that an earlier recovery has lost.
	p.safeEnd = later(PauseEnd(s.Clock(), p.lease), s.earlierPause())
	p.safeEnd = later(p.safeEnd, s.Clock().Add(s.storedPause(rescued)).UTC().Truncate(time.Second))
	p.NoGrantsUntil = p.safeEnd
	if s.ChoosesPause() {
		p.NoGrantsUntil = s.Until
	}
	return p, cmp.Or(s.checkBackups(rescued), s.checkUntil())
}

func (s Situation) checkUntil() error {
	if s.Until.IsZero() || s.Until.After(s.Clock()) {
		return nil
	}
	return Refuse("--no-grants-until has passed, because a host's clock shows %s: leave it out, give a later time, or use --no-pause",
		FormatTime(s.Clock()))
}

// comparedBackups returns the operator's backups, and the related ones among the rescued.
func (s Situation) comparedBackups(rescued []Backup) []Backup {
	rescued = slices.DeleteFunc(slices.Clone(rescued), func(b Backup) bool { return !s.isRelated(b) || s.isOfRevertedData(b) })
	return slices.Concat(s.Backups, rescued)
}

// isRelated reports whether a backup is of the source's cluster. For a rebuild, one of its descendants counts too.
// A survivor's descendant may be a cluster that the operator has given up.
func (s Situation) isRelated(b Backup) bool {
	id := s.source().ClusterID
	return b.ClusterID == id || (s.FromBackup != nil && b.descendsFrom(id))
}

// givenUpBackups returns the rescued backups that are newer than the source, but whose node is reverted and has no usable data.
// Nothing shows whether such a backup was saved before or after the revert, so the operator must decide.
func (s Situation) givenUpBackups(rescued []Backup) (givenUp []Backup) {
	for _, b := range rescued {
		isNewer := s.isRelated(b) && b.isNewerThan(s.source())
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
	for _, b := range newestFirst(s.comparedBackups(rescued)) {
		if err := s.checkBackup(b); err != nil {
			return err
		}
	}
	return nil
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
	return "repeat the command with --from-backup " + cli.ShellWord(b.File) + `; see "Rebuild from a backup" in the manual`
}

// longestLease returns the longest lease that any node's data records.
func (s Situation) longestLease() (lease time.Duration) {
	for _, n := range s.nodes.reached() {
		lease = max(lease, s.data(n).LongestLease)
	}
	return lease
}

// storedPause returns the most that is left of a pause in the nodes' data and the backups.
func (s Situation) storedPause(rescued []Backup) time.Duration {
	left := s.source().PauseLeft
	for _, n := range s.nodes.reached() {
		left = max(left, s.data(n).PauseLeft)
	}
	for _, b := range s.comparedBackups(rescued) {
		left = max(left, b.PauseLeft())
	}
	return left
}

// maxLease returns the highest --max-lease of the nodes.
func (s Situation) maxLease() (lease time.Duration) {
	for _, n := range s.nodes.reached() {
		lease = max(lease, n.Host.MaxLease)
	}
	return lease
}

func (s Situation) hasDiverged() bool {
	return slices.ContainsFunc(s.nodes, func(n Node) bool { return s.data(n).Diverged })
}

// Clock returns the latest of the hosts' clocks, because any host may lead when the pause ends.
func (s Situation) Clock() (now time.Time) {
	for _, n := range s.nodes.reached() {
		now = later(now, n.Host.Clock)
	}
	return now
}

// earlierPause returns the end of the longest pause that is still on, in cluster.yaml or at a survivor, or the zero time.
func (s Situation) earlierPause() (until time.Time) {
	for _, n := range s.nodes {
		if n.NoGrantsUntil.After(s.Clock()) {
			until = later(until, n.NoGrantsUntil)
		}
	}
	for _, n := range s.survivors {
		until = later(until, n.PausedUntil)
		if n.Host.NoGrantsUntil.After(n.Host.Clock) {
			until = later(until, n.Host.NoGrantsUntil)
		}
	}
	return until
}

// resumedPause returns the pause for the nodes that a committed recovery has yet to start.
func (s Situation) resumedPause(now Nodes) time.Time {
	until := later(s.earlierPause(), s.Until)
	if s.ChoosesPause() || slices.ContainsFunc(now, Node.HasLeader) {
		return until
	}

	// While the new cluster was down, the old one may have served.
	for _, n := range now.reached() {
		end := PauseEnd(n.oldGrantsEnd(s.clusterID()), 0)
		if end.After(n.Host.Clock) {
			until = later(until, end)
		}
	}
	return until
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// FormatTime returns a time as no-grants-until takes it.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
