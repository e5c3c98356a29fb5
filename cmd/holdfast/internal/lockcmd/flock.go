package lockcmd

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// flock(1) takes its options, one file, and then the command, with no "--" before the command. A line in that form
// must fail and run nothing. Most do, because they lack "--". This file explains such failures, and refuses a line in
// which the command has a "--" of its own. [cli.HelpOnlyAlone] covers a command that has -h among its arguments.

// flockFlagError returns the answer to a flag error if the unknown flag is an option of flock(1), and nil otherwise.
func flockFlagError(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	followsCommand := cmd.Flags().NArg() > 1 // as the -n in "lock job head -n 1" does
	if !ok || followsCommand {
		return nil
	}

	word := "--" + unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); letters != "" {
		word = "-" + letters
	}
	remedy := cli.FlockRemedy(word)
	if remedy == "" {
		return nil
	}
	return exit.Usagef("%v; %s%s; see %s --help", err, remedy, cli.DashedKeyHint(cmd), cmd.CommandPath())
}

// refuseProgramAsKey refuses a second key that names a program, as in "lock job kubectl exec db-0 -- clear-cache", which
// would lock four keys and run clear-cache on this machine. operands are those of the keys that were not given with --key.
func refuseProgramAsKey(keys, operands []string) error {
	if len(keys) < 2 {
		return nil
	}
	if slices.Index(operands, keys[0]) == 0 {
		operands = operands[1:]
	}
	second := keys[1]
	isOperand := slices.Index(operands, second) == 0
	if !isOperand {
		return nil
	}

	path, err := supervise.Find(second)
	if err != nil {
		return nil
	}
	return exit.Usagef(`%q would be locked as a key, but it names the program %s; to run it, put "--" before it; for a key, write --key %s`,
		second, path, escape.ShellWord(second))
}
