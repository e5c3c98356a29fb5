package adminapi

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// PauseProblem returns the problem that every node reports during the cluster's pause.
func PauseProblem(left time.Duration) problem.Problem {
	text := fmt.Sprintf("the cluster grants no new locks for another %s; renewals and releases go on; "+
		`"holdfast pause end" ends the pause, which is safe once no job works under a lost grant`, RoundPause(left))
	return problem.Problem{Kind: problem.GrantsPaused, Text: text}
}

// RoundPause rounds what is left of a pause for display, and never to 0.
func RoundPause(left time.Duration) time.Duration { return max(left.Round(time.Second), time.Second) }

// ShorterPauseAdvice says how to shorten the pause after a backup to one that covers only the recorded longest lease, and
// when that is safe. program is the command with which the operator runs holdfast.
func ShorterPauseAdvice(program string, pause, lease time.Duration) string {
	roundedUp := (pause + time.Second - 1).Truncate(time.Second)
	return fmt.Sprintf(`if no client has used a lease, minimum hold or --once period above %s since the backup, `+
		`"%s pause %s" safely shortens the pause`, lease, program, roundedUp)
}
