//go:build unix

package supervise

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// noticeDelay is how long the job's other processes may outlast the first one before they are named.
	noticeDelay = time.Second
	// quietNoticeDelay replaces noticeDelay under Command.Quiet.
	quietNoticeDelay = time.Minute
)

// nameDaemons says which processes outlive the run. A daemon in the job's session ignores SIGHUP, and may be work that
// its author has put under nohup, so even a quiet job names it. After a failure or a limit, any daemon may be a
// step that was cut off from its parent, as by "timeout 1h su -c".
func (j *job) nameDaemons(daemons []process) {
	succeeded := j.code() == 0 && !j.ending()
	if j.plan.Quiet && succeeded {
		daemons = slices.DeleteFunc(slices.Clone(daemons), func(p process) bool {
			isHelper := !j.factsOf(p).Detached
			return isHelper || p.session != j.sessionOf(p)
		})
	}
	if len(daemons) > 0 {
		j.notef("these daemons go on without the lock: %s", names(daemons))
	}
}

// nameLeftovers says once why the key is still held after the first process's exit.
func (j *job) nameLeftovers(members []process) {
	delay := noticeDelay
	if j.plan.Quiet {
		delay = quietNoticeDelay
	}
	if j.NamedLeftovers || len(members) == 0 || j.now-j.ExitedAt < delay {
		return
	}
	j.NamedLeftovers = true

	outlook := `end them in the job, start a service with "setsid -f", or add --leave-running`
	switch {
	case j.cleanupStart() != never:
		outlook = fmt.Sprintf(`they get SIGTERM after %v (--kill-after), so start a service with "setsid -f"`, j.plan.KillAfter)
	case j.stopped():
		outlook = "kill them if they do not finish their shutdown"
	}
	j.notef("the command has exited, and the key stays held for its other processes: %s; %s", names(members), outlook)
}

// nameSpared says once which processes a slow stop has not reached. Their parent may be stopping them, or may never do so.
func (j *job) nameSpared(members []process) {
	if j.NamedSpared {
		return
	}
	j.NamedSpared = true

	spared := slices.DeleteFunc(j.tree.own(members...), func(p process) bool { return j.factsOf(p).Owed == 0 || slices.Contains(members, p) })
	if len(spared) > 0 && j.plan.Mode == KillAuto {
		j.notef("the job is still stopping, and holdfast has left these processes to their parents: %s; if the stop never reaches them, use --kill-mode group", names(spared))
	}
}

// nameDenied says once why the key is still held after the SIGKILL.
func (j *job) nameDenied(denied []process) {
	if j.NamedDenied {
		return
	}
	j.NamedDenied = true
	j.notef("the key stays held for processes that holdfast cannot signal, because they belong to another user: %s; "+
		`end them, and put sudo before "holdfast lock"`, names(denied))
}

// notef adds a line for the supervisor to log, unless it has been added before.
func (j *job) notef(format string, args ...any) {
	note := fmt.Sprintf(format, args...)
	if !slices.Contains(j.Notes, note) {
		j.Notes = append(j.Notes, note)
	}
}

// names lists processes for a log line.
func names(processes []process) string {
	const maxNames = 10
	var list []string
	for _, p := range processes[:min(len(processes), maxNames)] {
		list = append(list, p.String())
	}
	if len(processes) > maxNames {
		list = append(list, fmt.Sprintf("and %d more", len(processes)-maxNames))
	}
	return strings.Join(list, ", ")
}
