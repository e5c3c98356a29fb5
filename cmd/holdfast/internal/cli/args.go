package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/redact"
)

// ExactArgs is cobra.ExactArgs with a message that names what is missing.
func ExactArgs(names ...string) cobra.PositionalArgs { return RangeArgs(len(names), names...) }

// RangeArgs is ExactArgs where only the first least arguments are required.
func RangeArgs(least int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return exit.Usagef("missing %s; usage: %s", names[len(args)], cmd.UseLine())
		case len(args) > len(names) && cmd.ArgsLenAtDash() >= 0 && IsDashed(args[len(names)]):
			return exit.Usagef("unexpected argument %q; put the flags before \"--\"", redact.URL(args[len(names)]))
		case len(args) > len(names):
			return exit.Usagef("unexpected argument %q; usage: %s", redact.URL(args[len(names)]), cmd.UseLine())
		}

		if i := slices.Index(args[least:], ""); i >= 0 { // the command would take it for omitted
			return exit.Usagef("%s is empty, as from an unset variable; give one, or leave it out", names[least+i])
		}
		return nil
	}
}

// PathArgs is ExactArgs for a command whose arguments are all paths. It expands a leading ~ in place, so
// the command receives the expanded paths.
func PathArgs(names ...string) cobra.PositionalArgs {
	return cobra.MatchAll(ExactArgs(names...), func(_ *cobra.Command, args []string) (err error) {
		for i := range args {
			if args[i], err = settings.ExpandPath(args[i]); err != nil {
				return exit.Usagef("%s: %v", names[i], err)
			}
		}
		return nil
	})
}

// KeyFlag is the flag that names a key literally.
const KeyFlag = "key"

// ProtectKey rewrites a command line whose KEY starts with a dash, so that the flag parser does not take
// the key for a flag. The key must be the first operand, must not spell one of the command's flags, and
// must be needed to complete the operands; a mistyped flag beside a key therefore remains an error.
func ProtectKey(root *cobra.Command, args []string) []string {
	if len(args) == 0 {
		return args
	}
	cmd, _, err := root.Find(args[:1])
	if err != nil {
		return args
	}
	usage := strings.Fields(cmd.Use)[1:]
	if len(usage) == 0 || usage[0] != "KEY" {
		return args
	}
	cmd.InitDefaultHelpFlag()
	flags, operands, rest := splitArgs(cmd.Flags(), args[1:])
	if len(operands) == 0 || !IsDashed(operands[0]) || slices.ContainsFunc(operands[1:], IsDashed) {
		return args
	}
	switch key := operands[0]; {
	case slices.Contains(usage, "--"): // lock, where "--" leaves only one word that can be the key
		named := slices.ContainsFunc(flags, func(word string) bool { return strings.HasPrefix(word, "--"+KeyFlag) })
		isFlockOption := FlockRemedy(key) != "" // "flock -n -- FILE COMMAND" must not lock "-n" and run FILE
		if named || isFlockOption || len(operands) != 1 || len(rest) == 0 || (strings.HasPrefix(key, "--") && strings.Contains(key, "=")) {
			return args
		}
	case len(operands) != len(usage) || len(rest) > 0 || strings.HasPrefix(key, "--"):
		return args // "query --all" is more likely a mistake than a key
	}
	return slices.Concat(args[:1], flags, []string{"--"}, operands, rest)
}

// IsDashed reports whether the parser would take word for a flag.
func IsDashed(word string) bool { return len(word) > 1 && word[0] == '-' }

// splitArgs separates the known flags and their values from the other words. rest begins at "--".
func splitArgs(known *pflag.FlagSet, args []string) (flags, operands, rest []string) {
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			return flags, operands, args[i:]
		}
		flag, _, takesNext := LookUpFlag(known, args[i])
		switch {
		case flag == nil:
			operands = append(operands, args[i])
		case !takesNext:
			flags = append(flags, args[i])
		case i+1 == len(args):
			return args, nil, nil // the parser reports the missing value
		default:
			flags = append(flags, args[i], args[i+1])
			i++
		}
	}
	return flags, operands, nil
}

// LookUpFlag returns the known flag that word spells, or nil, and either the value within word or that the next
// word is the value. A long name with one dash, such as -wait, counts as a flag, so that the parser rejects it.
func LookUpFlag(known *pflag.FlagSet, word string) (f *pflag.Flag, value string, takesNext bool) {
	if !IsDashed(word) {
		return nil, "", false
	}
	name, value, hasValue := strings.Cut(strings.TrimPrefix(word[1:], "-"), "=")
	if f := known.Lookup(name); f != nil {
		return f, value, f.NoOptDefVal == "" && !hasValue
	}
	f = known.ShorthandLookup(word[1:2])
	if f == nil || (f.NoOptDefVal != "" && len(word) > 2) { // takes no value: -h is a flag, -hourly is not
		return nil, "", false
	}
	return f, strings.TrimPrefix(word[2:], "="), f.NoOptDefVal == "" && len(word) == 2
}

// DashedKeyHint completes a flag error of a command that takes a key.
func DashedKeyHint(cmd *cobra.Command) string {
	_, operands, ok := strings.Cut(cmd.Use, " KEY")
	if !ok || cmd.Flags().NArg() > 0 {
		return ""
	}
	return "; for a key that starts with a dash, use: " + cmd.CommandPath() + " [flags] -- KEY" + strings.TrimPrefix(operands, " [KEY...] [flags]")
}
