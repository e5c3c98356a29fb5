package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
)

// helpWidth is the width to which the descriptions of flags are wrapped.
const helpWidth = 80

// helpText returns a command's help: its first paragraph, usage, examples and flags, and then the details.
func helpText(env *cli.Env, cmd *cobra.Command) string {
	text := cmp.Or(cmd.Long, cmd.Short)
	if !cmd.Runnable() { // a help topic
		return text
	}
	summary, details, _ := strings.Cut(text, "\n\n")
	if !cmd.HasParent() {
		summary = text
		details = ""
	} else if details != "" {
		details = "\n" + details + "\n"
	}
	// cobra can neither group nor wrap the flags.
	usage := strings.Replace(cmd.UsageString(), "\nFlags:\n"+cmd.LocalFlags().FlagUsages(), flagHelp(env.Tables()[cmd]), 1)
	return summary + "\n\n" + usage + details
}

// flagHelp lists the flags that have a group, then the command's own, and then those that many commands share.
func flagHelp(tables []*settings.Table) (text string) {
	var grouped, own, shared []*settings.Setting
	for _, t := range tables {
		for _, s := range t.Rows() {
			switch {
			case s.Group != "":
				grouped = append(grouped, s)
			case t.Local():
				own = append(own, s)
			default:
				shared = append(shared, s)
			}
		}
	}
	heading := ""
	help := &settings.Setting{Name: "help", Short: "h", Kind: "bool", Usage: "Show this help"}
	for _, s := range append(slices.Concat(grouped, own, shared), help) {
		if group := cmp.Or(s.Group, "Flags"); group != heading {
			heading = group
			text += "\n" + group + ":\n"
		}
		term := strings.TrimSuffix("--"+s.Name+" "+s.Kind, " bool")
		usage := s.Usage
		if s.Short != "" {
			term = "-" + s.Short + ", " + term
		}
		if strings.Contains(s.Default, ",") { // a list may need several lines
			usage += " (default " + strings.ReplaceAll(s.Default, ",", ", ") + ")"
		} else if !slices.Contains([]string{"", "0", "0s", "false"}, s.Default) {
			term += " (default " + s.Default + ")"
		}
		text += "  " + strings.Join(append([]string{term}, table.Wrap(usage, helpWidth-6)...), "\n      ") + "\n"
	}
	return text
}

// topicsOf returns the help topics that are named after a command, as "lock-signals" is after "lock".
func topicsOf(cmd *cobra.Command) (topics []*cobra.Command) {
	for _, topic := range cmd.Root().Commands() {
		if topic.IsAdditionalHelpTopicCommand() && strings.HasPrefix(topic.CommandPath(), cmd.CommandPath()+"-") {
			topics = append(topics, topic)
		}
	}
	return topics
}

func helpConfiguration() *cobra.Command {
	return &cobra.Command{
		Use:   "configuration",
		Short: "Flags, environment variables and the configuration file",
		Long: `Every setting of "holdfast serve" can be set by a flag, an environment variable
or a key in a YAML file:

  flag         --node-id n1
  environment  HOLDFAST_NODE_ID=n1
  file         node-id: n1

Flags override the environment, which overrides the file, which overrides the
defaults. Name the file with --config or HOLDFAST_CONFIG. Lists are
comma-separated. In the file, a list may also be a YAML sequence or mapping:

  peers:
    n1: 10.0.0.1:7421
    n2: 10.0.0.2:7421
    n3: 10.0.0.3:7421

A duration without a unit is in seconds, an address without a port has the
default port, and a leading ~ in a path is the home directory. Keys may be
written as node_id, and choices in upper case. Files may be UTF-8, or UTF-16
with a byte order mark.
A size is in bytes unless it has a unit, such as 256MiB or 2GB.

An unknown key in the file is an error. So is a HOLDFAST_* variable that is a
likely misspelling of a setting; "holdfast serve" warns about other unknown
variables, except those that "holdfast lock" sets for its command and those that
Kubernetes injects for services (such as HOLDFAST_SERVICE_HOST). Client commands
only warn, and only about a likely misspelling. An empty variable is unset.

Of the flags of lock, acquire, keep and release, only those for the connection
have variables. HOLDFAST_ONCE, HOLDFAST_AT_LEAST, HOLDFAST_AT_MOST and
HOLDFAST_LEASE are refused with exit code 78 if the command has that flag and it
is not given. A variable that is named after another flag, such as
HOLDFAST_WAIT, causes a warning. The variables that an enclosing "holdfast lock"
has set are accepted in silence, and set no flag.

"holdfast serve --check-config" validates the configuration and exits. The exit
code is 78 if it is invalid. Like a starting node, it warns if a listener cannot
be reached at its listed or advertised address.
`,
	}
}

// exitCodes documents the codes, in the order in which they are printed.
var exitCodes = []struct {
	code    int
	meaning string
}{
	{exit.OK, "success"},
	{exit.NotHeld, "not held: the token is not the key's active grant;\nquery: the key is free; jobs --max-age: no recent success;\nhealthcheck: the node is unhealthy;\nbench: a request failed; drill: the verdict is not passed;\nleader transfer --each: a voter failed"},
	{exit.Usage, "usage: invalid command line"},
	{exit.Unavailable, "unavailable: no leader could be reached, and the request had no effect;\na command with several steps, such as drill or break, may have taken earlier ones"},
	{exit.Failed, "failure: the node stopped after a storage failure or another fatal error;\nother commands: a file or the output could not be read or written"},
	{exit.Busy, "busy: rejected because a capacity limit was reached or grants are paused"},
	{exit.Lost, "the lock was lost while the command ran, regardless of its exit code,\nor the command was terminated by --at-most"},
	{exit.Timeout, "timeout: the lock was not acquired within --wait;\nbreak: it is in force, but the lease lasts for over 5 minutes"},
	{exit.Indeterminate, "indeterminate: the request may or may not have taken effect;\nlock --once: the success could not be recorded, or the command\nexited with 0 after holdfast was told to stop, or nothing ran because\nthe leader cannot tell whether the job is due;\njobs --max-age: the records cannot tell"},
	{exit.Refused, "refused: the request was invalid or not permitted, authentication failed,\nthe node belongs to another cluster, or the cluster is too old for it"},
	{exit.Config, "invalid configuration"},
	{exit.CannotRun, "lock: the command is not executable"},
	{exit.NotFound, "lock: the command was not found"},
}

// lockExitCodes follows the table of exit codes in the help and in the reference.
const lockExitCodes = `Otherwise "holdfast lock" exits with its command's exit code, or 128+n if signal n
killed the command. If signal n arrives before the command has started, the command
is not started and the exit code is also 128+n.
`

func helpExitCodes() *cobra.Command {
	var b strings.Builder
	b.WriteString("Exit codes:\n\n")
	for _, c := range exitCodes {
		fmt.Fprintf(&b, "  %3d  %s\n", c.code, strings.ReplaceAll(c.meaning, "\n", "\n       "))
	}
	b.WriteString("\n" + lockExitCodes)
	return &cobra.Command{Use: "exit-codes", Short: "List of exit codes", Long: b.String()}
}
