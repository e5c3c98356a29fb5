package recovery

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// A recovery's pause is in its new data directory before any node starts. This file has the rules for its length.

func (s Situation) checkUntil() error {
	switch now := s.nodes.clock(); {
	case s.Until.IsZero():
	case !s.Until.After(now):
		return Refuse("--no-grants-until has passed, because a host's clock shows %s: leave it out, give a later time, or use --no-pause", FormatTime(now))
	case s.Until.Sub(now) > fsm.MaxPause:
		return Refuse("--no-grants-until is more than 30 days away, and no pause is that long: give an earlier time")
	}
	return nil
}

// earlierPause returns the most that is left of a pause, which may protect the grants that an earlier recovery has lost.
// An interrupted plan counts too, because the operator may have chosen its pause.
func (s Situation) earlierPause(rescued []Backup) time.Duration {
	left := s.source().PauseLeft
	for _, n := range s.nodes.reached() {
		for l, d := range n.Host.Data {
			isPlan := d.IsUnstarted() && l.Includes(s.current)
			if l == s.current || isPlan {
				left = max(left, d.PauseLeft)
			}
		}
	}
	for _, b := range s.comparedBackups(rescued) {
		left = max(left, b.PauseLeft())
	}
	return left
}

// restartPause returns the pause that a committed recovery needs at its next start. While it was down, the old cluster
// may have served.
func (s Situation) restartPause() time.Duration {
	if s.ChoosesPause() {
		return timeLeft(s.Until, s.nodes.clock())
	}
	var left time.Duration
	for _, n := range s.nodes.reached() {
		left = max(left, timeLeft(n.oldGrantsEnd(s.clusterID()).Add(margin), n.Host.Clock))
	}
	return left
}

// ApplyChosenPause gives a running cluster the pause that the operator has chosen, if any.
func (s Situation) ApplyChosenPause(now Nodes) error {
	if !s.ChoosesPause() {
		return nil
	}

	members := now.where(func(n Node) bool { return n.Status != nil && n.runsFrom(n.installed()) })
	if led := now.where(Node.HasLeader); len(led) > 0 {
		members = led
	}
	if len(members) == 0 {
		return Refuse("cannot change the pause, because no member answers: repeat the command")
	}
	if err := s.site.Pause(members.ids(), timeLeft(s.Until, now.clock())); err != nil {
		return Refuse(`change the pause: %v; see "Pause grants" in the manual`, err)
	}
	return nil
}

// storedPause returns what is left of a running cluster's pause.
func (list Nodes) storedPause() (left time.Duration) {
	for _, n := range list.where(Node.HasLeader) {
		left = max(left, n.Status.PauseLeft())
	}
	return left
}

// clock returns the latest of the hosts' clocks.
func (list Nodes) clock() (now time.Time) {
	for _, n := range list.reached() {
		now = later(now, n.Host.Clock)
	}
	return now
}

// timeLeft returns a valid pause that lasts until end, or 0 if that has passed.
func timeLeft(end, now time.Time) time.Duration {
	left := min(max(end.Sub(now), 0), fsm.MaxPause)
	return (left + time.Second - 1).Truncate(time.Second)
}

// pauseFlag returns the flag of "holdfast recover" and "holdfast rebuild-dir" for a pause.
func pauseFlag(d time.Duration) string {
	if d == 0 {
		return "--no-pause"
	}
	return "--pause=" + d.String()
}

// shorterPause is the pause that suffices after a rebuild if no lost grant has a longer lease than the known ones.
// It is zero for a recovery from a survivor.
type shorterPause struct {
	lease, pause time.Duration
}

// ShowPause says when grants resume, and what to do until then. program is the command with which the operator runs holdfast.
func (s Situation) ShowPause(now Nodes, program string) {
	o := s.site
	left := now.storedPause()
	if left == 0 {
		return
	}
	o.Say("Holders can renew their locks now. New grants resume by themselves in %v, at %s.",
		left.Round(time.Second), FormatTime(now.clock().Add(left)))
	if s.shorter.pause > 0 && s.shorter.pause < left {
		o.Say("The backup cannot show later leases: %s.", adminapi.ShorterPauseAdvice(program, s.shorter.pause, s.shorter.lease))
	}
	o.Say("Before grants resume, check on the clients' machines that the jobs which have lost their locks have ended.")
	o.Say(`A job from before the recovery may run on only if "%s locks --prefix KEY" lists its key`, program)
	o.Say("with its token, and repeated listings show that it renews.")
	o.Say(`After that check, "%s pause end" ends the pause.`, program)
	o.Say(`If you cannot check in time, "%s pause DURATION" sets a longer pause.`, program)
}
