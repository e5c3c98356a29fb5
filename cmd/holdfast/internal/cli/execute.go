package cli

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/logging"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// Assemble adds the commands to root, and gives every command the flags that it has declared.
func Assemble(env *Env, root *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	for cmd, tables := range env.tables {
		cmd.Flags().SortFlags = false
		for _, t := range tables {
			t.Bind(cmd.Flags())
		}
	}
	for _, cmd := range commands {
		if strings.Contains(cmd.Use, "KEY") {
			cmd.Args = checkingSlips(env, cmd.Args)
		}
	}
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	root.SetFlagErrorFunc(FlagError)
	root.SetGlobalNormalizationFunc(NormalizeFlag)
	root.AddCommand(commands...)
	return root
}

// Execute runs a command line, prints its error on stderr, and returns how the process should exit.
func Execute(ctx context.Context, env *Env, root *cobra.Command, args []string) exit.Error {
	started := false
	root.PersistentPreRun = func(*cobra.Command, []string) { started = true }
	env.Args = ProtectKey(root, args)
	root.SetArgs(env.Args)
	env.command, _, _ = root.Find(env.Args) // ExecuteContext reports an unknown command
	allowRepeatsInCompletion(env)
	result := exit.Of(executeRoot(ctx, env, root))
	if result.Code == exit.Failed && !started {
		result.Code = exit.Usage // the error came from the command-line parser
	}
	if result.Text != "" {
		written := make(chan struct{})
		go func() {
			defer close(written)
			env.Logf(priorityOf(result), "%s", result.Text)
		}()
		select {
		case <-written:
		case <-time.After(5 * time.Second): // a blocked stderr must not keep a node from exiting
		}
	}
	return result
}

// allowRepeatsInCompletion lets a shell complete any command line. For that, cobra parses the flags twice, so each of
// them seems to be repeated.
func allowRepeatsInCompletion(env *Env) {
	isCompletion := len(env.Args) > 0 && strings.HasPrefix(env.Args[0], cobra.ShellCompRequestCmd)
	if !isCompletion {
		return
	}
	for _, tables := range env.tables {
		for _, t := range tables {
			t.AllowRepeats()
		}
	}
}

// HelpOnlyAlone annotates commands whose exit code 0 tells a script that it has a lock. For them, -h and --help succeed
// only as the sole argument. Beside others, the word may be a key, or belong to the command in "lock job df -h".
const HelpOnlyAlone = "help-only-alone"

// executeRoot is root.ExecuteContext, with the rule of [HelpOnlyAlone].
func executeRoot(ctx context.Context, env *Env, root *cobra.Command) error {
	cmd := env.command
	hasSeveralArgs := len(env.Args) > 2 // the first word is the command's name
	if cmd.Annotations[HelpOnlyAlone] == "" || !hasSeveralArgs {
		return root.ExecuteContext(ctx)
	}

	printHelp := cmd.HelpFunc()
	askedForHelp := false
	cmd.SetHelpFunc(func(*cobra.Command, []string) { askedForHelp = true })
	err := root.ExecuteContext(ctx)
	if !askedForHelp {
		return err
	}

	if IsTerminal(env.RawErr) { // a person probably wants it, and a job's log does not
		cmd.SetOut(env.Err)
		printHelp(cmd, nil)
	}
	return exit.Usagef(`nothing was done, because -h or --help is among other arguments; for help, run %s --help; `+
		`if the word is a key or belongs to a command, put it after "--"`, cmd.CommandPath())
}

// priorityOf returns the syslog priority of a command's last message. That of a success, such as a skipped job, must
// not show up among the journal's errors.
func priorityOf(result exit.Error) string {
	switch {
	case result.Code != exit.OK:
		return logging.PriorityError
	case strings.HasPrefix(result.Text, "warning: "):
		return logging.PriorityWarning
	}
	return ""
}

// NormalizeFlag makes --node_id mean --node-id.
func NormalizeFlag(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	return pflag.NormalizedName(strings.ReplaceAll(name, "_", "-"))
}

// FlagError classifies a flag parser error. An invalid value for a configurable command is a
// configuration error; anything else is a usage error.
func FlagError(cmd *cobra.Command, err error) error {
	if errors.Is(err, pflag.ErrHelp) {
		return err
	}
	var bad *settings.Error
	var invalid *pflag.InvalidValueError
	if !errors.As(err, &bad) {
		if meant, port := otherEndpointsFlag(cmd, err); meant != "" {
			return exit.Usagef("%v; did you mean --%s, with the nodes' %s addresses? See %s --help", err, meant, port, cmd.CommandPath())
		}
		if meant := LikelyFlag(cmd, err); meant != "" {
			return exit.Usagef("%v; did you mean --%s? See %s --help", err, meant, cmd.CommandPath())
		}
		return exit.Usagef("%v%s; see %s --help", err, DashedKeyHint(cmd), cmd.CommandPath())
	}
	if cmd.Annotations[Configured] != "" {
		return bad
	}
	if errors.As(err, &invalid) && invalid.GetFlag().Shorthand != "" { // "-old" is parsed as "-o ld"
		return exit.Usagef("%v%s", bad, DashedKeyHint(cmd))
	}
	return exit.Usagef("%v", bad)
}

// LikelyFlag returns the name of the flag that was probably meant, if err is about an unknown long flag, or "".
func LikelyFlag(cmd *cobra.Command, err error) string {
	if meant, _ := otherEndpointsFlag(cmd, err); meant != "" {
		return meant
	}

	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return ""
	}
	flag, _ := similarFlag(cmd.Flags(), unknown.GetSpecifiedName())
	if flag == nil || flag.Hidden {
		return ""
	}
	return flag.Name
}

// otherEndpointsFlag returns cmd's flag for the nodes' addresses and the kind of their port, if err is about the flag
// for the other port. The two flags cannot be aliases, because the addresses differ.
func otherEndpointsFlag(cmd *cobra.Command, err error) (name, port string) {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return "", ""
	}

	switch typed := NormalizeFlag(nil, unknown.GetSpecifiedName()); {
	case typed == "endpoints" && cmd.Flag("admin-endpoints") != nil:
		return "admin-endpoints", "admin"
	case typed == "admin-endpoints" && cmd.Flag("endpoints") != nil:
		return "endpoints", "client"
	}
	return "", ""
}

// Configured annotates commands that also read a configuration file and environment variables.
const Configured = "configured"
