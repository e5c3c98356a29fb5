package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/certcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/datacmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/devcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/loadcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/lockcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/operatorcmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/podrecovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/setupcmd"
)

func newRoot(env *cli.Env) *cobra.Command {
	showVersion := false
	root := &cobra.Command{
		Use:   "holdfast",
		Short: "A replicated lock service: leases with fencing tokens",
		Long: `holdfast is a replicated lock service with leases and fencing tokens. The nodes
of a cluster agree on who holds each key; clients may connect to any node.

  holdfast dev                          start a three-node cluster on this machine
  holdfast lock KEY -- COMMAND ARG...   run a command while holding a lock`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommand(cmd, args[0])
			}
			if showVersion {
				return printVersion(&cli.Output{Env: env})
			}
			cmd.SetOut(env.Err)
			_ = cmd.Help()
			return &exit.Error{Code: exit.Usage}
		},
	}
	env.Flags(root).Bool(&showVersion, "version", "Print the version")
	root.SuggestionsMinimumDistance = 2
	root.CompletionOptions.DisableDefaultCmd = true
	commands := []*cobra.Command{newVersion(env), newCompletion(env), newDocs(env), helpExitCodes(), helpConfiguration()}
	commands = append(commands, lockcmd.Topics()...)
	group := func(title string, lists ...[]*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, cmd := range slices.Concat(lists...) {
			cmd.GroupID = title
			commands = append(commands, cmd)
		}
	}
	group("Node commands:", servecmd.Commands(env), devcmd.Commands(env), setupcmd.Commands(env), certcmd.Commands(env), datacmd.Commands(env),
		podrecovery.Commands(env))
	group("Lock commands:", lockcmd.Commands(env))
	group("Cluster administration:", operatorcmd.Commands(env), loadcmd.Commands(env))
	cli.Assemble(env, root, commands...)
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { fmt.Fprint(cmd.OutOrStdout(), helpText(env, cmd)) })
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if cmd == root && cmd.Flags().NArg() > 0 { // the flag may be right for the command that was meant
			return unknownCommand(root, cmd.Flags().Arg(0))
		}
		return cli.FlagError(cmd, err)
	})
	return root
}

// synonyms maps the words that other tools use to our commands.
var synonyms = map[string]string{
	"list": "locks or member list", "ls": "locks or member list",
	"init": "setup", "bootstrap": "setup",
	"members": "member list", "nodes": "member list", "peers": "member list",
	"backup": "snapshot save", "save": "snapshot save", "dump": "snapshot save", "restore": "snapshot restore",
}

func unknownCommand(root *cobra.Command, typed string) error {
	if meant := cmp.Or(synonyms[strings.ToLower(typed)], strings.Join(root.SuggestionsFor(typed), " or ")); meant != "" {
		return exit.Usagef("unknown command %q; did you mean %s?", typed, meant)
	}
	return exit.Usagef("unknown command %q; see holdfast --help", typed)
}

func newCompletion(env *cli.Env) *cobra.Command {
	shells := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "Print a completion script for bash, zsh, fish or powershell",
		Long: `Print a script that completes holdfast's commands and flags.

  bash:  source <(holdfast completion bash)
  zsh:   holdfast completion zsh > "${fpath[1]}/_holdfast"
  fish:  holdfast completion fish > ~/.config/fish/completions/holdfast.fish`,
		Args:      cli.ExactArgs("SHELL"),
		ValidArgs: shells,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch args[0] {
			case "bash":
				return cmd.Root().GenBashCompletionV2(env.Out, true)
			case "zsh":
				return cmd.Root().GenZshCompletion(env.Out)
			case "fish":
				return cmd.Root().GenFishCompletion(env.Out, true)
			case "powershell":
				return cmd.Root().GenPowerShellCompletionWithDesc(env.Out)
			}
			return exit.Usagef("unsupported shell %q: use one of %s", args[0], strings.Join(shells, ", "))
		},
	}
}
