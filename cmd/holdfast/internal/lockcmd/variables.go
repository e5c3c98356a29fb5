package lockcmd

import (
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

// essentialFlags are those without which a job runs twice, never ends, or loses its key.
var essentialFlags = []string{"once", "at-least", "at-most", "lease"}

// checkFlagVariables reports each variable that is named after a flag of cmd which has no variable, such as
// HOLDFAST_ONCE, unless that flag is given. For an essential flag it returns an error, and for any other it warns.
func checkFlagVariables(env *cli.Env, cmd *cobra.Command) error {
	var refused, flags []string
	for _, table := range env.Tables()[cmd] {
		for _, flag := range table.Rows() {
			name := flag.Env()
			isIgnored := table.Local() && env.Getenv(name) != "" && !cmd.Flags().Changed(flag.Name)
			// A HOLDFAST_KEY of any origin is harmless, because a command line without a key fails.
			isFromLock := name == envKey || (name == envLease && inheritsLease(env))

			switch {
			case !isIgnored || isFromLock:
			case slices.Contains(essentialFlags, flag.Name):
				refused = append(refused, name)
				flags = append(flags, "--"+flag.Name)
			default:
				env.Warnf("warning: environment variable %s is ignored; give --%s on the command line, or unset the variable", name, flag.Name)
			}
		}
	}

	return cli.RefuseVariables(refused, flags)
}

// inheritsLease reports whether HOLDFAST_LEASE is the one that an enclosing "holdfast lock" has set.
func inheritsLease(env *cli.Env) bool {
	lease := env.Getenv(envLease)
	if recorded := enclosingLease(env); recorded != "" {
		return lease == recorded
	}

	// A filter such as that of sudo or docker may pass on only the documented variables.
	isEnclosed := env.Getenv(envKey) != "" && env.Getenv(envToken) != ""
	_, err := strconv.ParseUint(lease, 10, 64)
	return isEnclosed && err == nil
}
