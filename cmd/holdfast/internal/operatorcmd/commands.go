// Package operatorcmd implements the commands that inspect and change a running cluster through its admin API.
//
// A new command is one file, which hands a method of [adminclient.Client] to report, listing or change, and one line
// in [Commands]. Of the read-only commands, only "snapshot save" retries by default.
package operatorcmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

// Commands returns the commands of this package.
func Commands(env *cli.Env) []*cobra.Command {
	return []*cobra.Command{
		newStatus(env),
		newTop(env),
		newLocks(env),
		newWaiters(env),
		newJobs(env),
		newHistory(env),
		newClients(env),
		newContention(env),
		newInit(env),
		newMember(env),
		newLeader(env),
		newBreak(env),
		newPause(env),
		newSnapshot(env),
		newPing(env),
	}
}
