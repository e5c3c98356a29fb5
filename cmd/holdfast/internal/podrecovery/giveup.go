package podrecovery

import (
	"cmp"
	"slices"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
)

// giveUp starts the stopped nodes with the data that last served. Any pause in that data stays, and so do the other settings.
func (s *site) giveUp() error {
	if !s.set.isStopped() {
		return recovery.Refuse("%s is not scaled to 0, so there is nothing to give up: without --give-up, the command says what it finds", s.name)
	}
	if err := s.refresh(); err != nil {
		return err
	}

	config := s.set.settings()
	dir := config.dataDir
	if config.lineage() != "" {
		s.request.FromBackup = nil // the look needs no place for the backup
		nodes, err := s.Look()
		if err != nil {
			return err
		}
		dir = config.dirOf(config.lineage().WithoutPlans(nodes))
	}
	if err := s.checkNoneReverted(dir); err != nil {
		return err
	}

	env := s.set.container().Env.with(joinOnlySetting, "true")
	if dir != config.dataDir {
		env = env.with(dataDirSetting, dir)
	}
	if err := cmp.Or(s.deleteIdle(workerRole, s.ids...), s.deleteIdle(workerRole, s.name), s.deleteIdle(placeholderRole, s.ids...)); err != nil {
		return err
	}
	if err := s.apply(update{len(s.ids), env, map[string]string{sizeAnnotation: "", revertedAnnotation: ""}}); err != nil {
		return err
	}

	s.Say("scaled %s to %d, with the data in %s", s.name, len(s.ids), dir)
	s.Say("The cluster serves once a quorum of the pods runs. If they stay Pending, add machines.")
	s.Say("Or relax their anti-affinity, and delete the Pending pods, which keep the old one.")
	s.Say("The nodes keep join-only, so that those with empty volumes form no new cluster.")
	s.Say(`Before automation resumes, see "Check the cluster" in the manual.`)
	return nil
}

// checkNoneReverted refuses if a node would start from reverted data in dir.
func (s *site) checkNoneReverted(dir string) error {
	recorded, err := s.set.revertedDirs()
	if err != nil {
		return err
	}
	for _, id := range s.ids {
		isReverted := recorded[id] == dir || slices.Contains(s.request.Reverted, id)
		if isReverted && s.claimOf(id).volume() != "" {
			return recovery.Refuse("%s would start with reverted data, and the cluster could grant held keys: go on without --give-up. "+
				"If it was named by mistake, leave it out of --reverted, and %s", id, s.unmarkAdvice())
		}
	}
	return nil
}
