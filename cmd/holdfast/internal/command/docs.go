package command

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// Marker lines that enclose the generated part of a Markdown file.
const (
	docsBegin = "<!-- flags:begin -->"
	docsEnd   = "<!-- flags:end -->"
)

// flagSets are runs of shared flags that the reference calls by one name.
var flagSets = []struct{ name, flags string }{
	{"client flags", "`--endpoints`, `--cluster-name`, `--connect-timeout`, " + credentialFlags},
	{"operator flags", "`--admin-endpoints`, `--cluster-name`, " + credentialFlags},
}

const credentialFlags = "`--tls-ca`, `--tls-cert`, `--tls-key`, `--secret-file`"

// minSharedUses is the number of commands that must declare an identical flag before the reference
// lists it once, under "Shared flags".
const minSharedUses = 5

// newDocs returns the hidden command that generates the command-line reference.
func newDocs(env *cli.Env) *cobra.Command {
	var man bool
	cmd := &cobra.Command{
		Use:    "docs [FILE]",
		Short:  "Print the command-line reference, or write it between the markers in FILE",
		Hidden: true,
		Args:   cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if man {
				_, err := env.Out.Write(renderManPage(env, cmd.Root()))
				return err
			}
			reference := reference(env, cmd.Root())
			if len(args) == 0 {
				_, err := env.Out.Write(reference)
				return err
			}
			text, err := os.ReadFile(args[0])
			if err != nil {
				return exit.Usagef("%v", err)
			}
			updated, err := replaceGenerated(text, reference)
			if err != nil {
				return exit.Usagef("%s: %v", args[0], err)
			}
			return os.WriteFile(args[0], updated, 0o644)
		},
	}
	env.Flags(cmd).Bool(&man, "man", "Print the man page instead")
	return cmd
}

// reference renders every command, the shared flags and the help topics as Markdown.
func reference(env *cli.Env, root *cobra.Command) []byte {
	var b bytes.Buffer
	commands := documentedCommands(root)
	var tables []*settings.Table
	b.WriteString("## Commands\n\n")
	for _, cmd := range commands {
		tables = append(tables, env.Tables()[cmd]...)
		if cmd.Parent() == root {
			fmt.Fprintf(&b, "- [`%s`](#%s-%[1]s): %[3]s\n", cmd.Name(), root.Name(), cmd.Short)
		}
	}
	b.WriteString("\n")

	uses := make(map[flagKey]int)
	for _, t := range tables {
		for _, s := range t.Rows() {
			uses[keyOf(s)]++
		}
	}
	shared := func(s *settings.Setting) bool { return uses[keyOf(s)] >= minSharedUses }
	for _, cmd := range commands {
		writeCommand(&b, cmd, env.Tables()[cmd], shared)
		for _, topic := range topicsOf(cmd) {
			fmt.Fprintf(&b, "#### %s help %s\n\n```text\n%s```\n\n", root.Name(), topic.Name(), topic.Long)
		}
	}

	b.WriteString("## Shared flags\n\nEach command lists the ones it accepts.\n\n")
	for _, set := range flagSets {
		fmt.Fprintf(&b, "The *%s* are %s.\n\n", set.name, set.flags)
	}
	listed := make(map[flagKey]bool)
	writeTables(&b, tables, func(s *settings.Setting) bool {
		first := !listed[keyOf(s)]
		listed[keyOf(s)] = true
		return first && shared(s)
	})

	fmt.Fprintf(&b, "## Configuration\n\n```text\n%s\n```\n\n", strings.TrimSpace(helpConfiguration().Long))
	b.WriteString("## Exit codes\n\n| code | meaning |\n|---|---|\n")
	for _, c := range exitCodes {
		fmt.Fprintf(&b, "| %d | %s |\n", c.code, strings.ReplaceAll(c.meaning, "\n", " "))
	}
	fmt.Fprintf(&b, "\n%s\n", lockExitCodes)
	return b.Bytes()
}

// flagKey identifies a flag that is declared identically by several commands.
type flagKey struct{ name, kind, def, usage string }

func keyOf(s *settings.Setting) flagKey { return flagKey{s.Name, s.Kind, s.Default, s.Usage} }

// documentedCommands lists the visible descendants of parent, depth first. It omits help topics.
func documentedCommands(parent *cobra.Command) (list []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() {
			list = append(append(list, cmd), documentedCommands(cmd)...)
		}
	}
	return list
}

// writeCommand renders one command: its usage, help text and flags. Shared flags are only named.
func writeCommand(w io.Writer, cmd *cobra.Command, tables []*settings.Table, shared func(*settings.Setting) bool) {
	fmt.Fprintf(w, "### %s\n\n```text\n", cmd.CommandPath())
	// Not cmd.UseLine: its result depends on whether cobra has added --help to the command yet.
	fmt.Fprintf(w, "Usage: %s %s\n", cmd.Parent().CommandPath(), cmd.Use)
	fmt.Fprintf(w, "\n%s\n", cmp.Or(cmd.Long, cmd.Short+"."))
	if cmd.Example != "" {
		fmt.Fprintf(w, "\nExamples:\n%s\n", cmd.Example)
	}
	fmt.Fprint(w, "```\n\n")

	var sharedNames []string
	writeTables(w, tables, func(s *settings.Setting) bool {
		if shared(s) {
			sharedNames = append(sharedNames, "`--"+s.Name+"`")
		}
		return !shared(s)
	})
	if len(sharedNames) > 0 {
		names := strings.Join(sharedNames, ", ")
		for _, set := range flagSets {
			names = strings.Replace(names, set.flags, set.name, 1)
		}
		fmt.Fprintf(w, "[Shared flags](#shared-flags): %s.\n\n", names)
	}
}

// writeTables renders the selected settings: first those that are flags only, then those that also
// have an environment variable.
func writeTables(w io.Writer, tables []*settings.Table, selected func(*settings.Setting) bool) {
	local := settings.NewLocal()
	global := settings.New()
	for _, t := range tables {
		if t.Local() {
			local.Include(t, selected)
		} else {
			global.Include(t, selected)
		}
	}
	local.Markdown(w)
	global.Markdown(w)
}

// replaceGenerated replaces the text between the markers of a document.
func replaceGenerated(text, generated []byte) ([]byte, error) {
	before, rest, ok := bytes.Cut(text, []byte(docsBegin+"\n"))
	_, after, ok2 := bytes.Cut(rest, []byte(docsEnd))
	if !ok || !ok2 {
		return nil, fmt.Errorf("missing the marker lines %s and %s", docsBegin, docsEnd)
	}
	return bytes.Join([][]byte{before, []byte(docsBegin + "\n"), generated, []byte(docsEnd), after}, nil), nil
}
