// Package lockcmd implements the commands that acquire, renew, release and observe locks on the client port.
//
// lock and acquire share a lockRequest, which holds their flags, and a waiter, which acquires the keys and
// names their holders. Those flags have no environment variables, so nothing inherited changes the kind of
// lock, and checkFlagVariables reports a variable that was meant for one of them.
// Messages end with the cluster's name if the cluster speaks protocol version 2.
//
// # lock
//
// Signals are caught before the cluster is contacted. A signal during leader discovery or while waiting
// for the lock cancels the wait, and a grant that wins the race is released. The command is never
// started if a signal is pending or the lock is lost or about to expire. From then on, package
// [supervise] is responsible for terminating the command before the lease expires. The lock is released
// only after all processes of the job have exited.
//
// --at-least is a delayed release. Because a killed process releases nothing and the watchdog has no
// connection, lock also extends the lease to that length once, before the command starts. If the command
// is not started, the release is immediate.
//
// --once queues on the key, and then checks a second key, the marker. After a success it takes the marker before it
// releases the key, so the next holder cannot miss it. The command runs only after a quorum has granted the marker.
// A skip rests on a query of the leader right after the key's grant, and always on a success that really happened.
//
// The command's environment lists the grants of all enclosing lock processes, so that refuseNested can
// detect an acquire that would wait for its own parent.
package lockcmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

// Commands returns the commands of this package.
func Commands(env *cli.Env) []*cobra.Command {
	commands := []*cobra.Command{newLock(env), newAcquire(env), newRelease(env), newKeep(env), newQuery(env), newWatch(env)}
	for _, cmd := range commands {
		cmd.Annotations = map[string]string{cli.HelpOnlyAlone: "yes"}
	}
	return append(commands, newWatchdog())
}
