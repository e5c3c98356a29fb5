package datacmd

import (
	"fmt"
	"io"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/fsm"
)

// recoveryPause decides how long a recovered cluster grants nothing.
type recoveryPause struct {
	isChosen    bool // by a flag
	chosen      time.Duration
	unseenLease time.Duration // if not 0, the data may lack leases of up to this length
}

// pauseFlags declares --pause and --no-pause, and returns the function that reads them.
func pauseFlags(flags *settings.Table) func() (recoveryPause, error) {
	var text string
	var noPause bool
	flags.String(&text, "pause", "duration", "Grant no new lock for this long, and not for the longest lease")
	flags.Bool(&noPause, "no-pause", "Grant at once, even keys that lost grants still hold")
	return func() (recoveryPause, error) { return choosePause(text, flags.FromFlag("pause"), noPause) }
}

// choosePause checks the flags. An empty --pause counts as given, because it may come from an unset variable.
func choosePause(text string, isGiven, noPause bool) (recoveryPause, error) {
	switch {
	case isGiven && noPause:
		return recoveryPause{}, exit.Usagef("--no-pause contradicts --pause: give one of them")
	case !isGiven:
		return recoveryPause{isChosen: noPause}, nil
	}

	d, err := cli.ParsePause(text, "--no-pause")
	if err != nil {
		return recoveryPause{}, exit.Usagef("--pause: %v", err)
	}
	return recoveryPause{isChosen: true, chosen: d}, nil
}

func (p recoveryPause) length(r cluster.Recovered) time.Duration {
	if p.isChosen {
		return p.chosen
	}
	safe, _ := p.safeLength(r)
	return safe
}

// safeLength returns the pause that outlasts the lost grants, and what determines it.
func (p recoveryPause) safeLength(r cluster.Recovered) (d time.Duration, reason string) {
	lease := r.LongestLease
	reason = fmt.Sprintf("the longest lease in this data is %v, counting minimum holds and the markers of --once", lease)
	if p.unseenLease > 0 {
		lease = p.unseenLease
		reason = fmt.Sprintf("this data may lack longer leases, of up to %v", lease)
	}

	d = fsm.PauseAfterLoss(lease, r.PauseLeft)
	if d == r.PauseLeft {
		reason = "an earlier pause has that much left"
	}
	return d, reason
}

// print says why the pause is that long, and how to end it.
func (p recoveryPause) print(w io.Writer, r cluster.Recovered) {
	d := p.length(r)
	safe, reason := p.safeLength(r)
	if d < safe {
		fmt.Fprintf(w, "warning: a key may be granted while a job still holds it under a lost grant. A safe pause lasts %v:\n%s.\n", safe, reason)
	}
	if d == 0 {
		fmt.Fprintln(w, "The new cluster grants locks at once.")
		return
	}

	fmt.Fprintf(w, "To protect the lost grants, the new cluster will grant no new lock until %v after its start", d)
	if !p.isChosen {
		fmt.Fprintf(w, ":\n%s", reason)
	}
	fmt.Fprint(w, `.
Holders can renew meanwhile. "holdfast pause DURATION" replaces the pause.
"holdfast pause end" ends it, which is safe once no job works under a lost grant.
`)
}
