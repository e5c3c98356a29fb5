package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// TestMain lets the test binary act as holdfast, for scripts and for the processes that holdfast
// spawns.
func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"holdfast": func() { os.Exit(Main()) }})
}

func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:                "testdata/script",
		RequireUniqueNames: true,
		Setup:              func(env *testscript.Env) error { noRaceDelay(env); return nil },
		Cmds:               map[string]func(*testscript.TestScript, bool, []string){"exits": exits},
	})
}

// noRaceDelay disables the race detector's one-second sleep at exit.
func noRaceDelay(env *testscript.Env) { env.Setenv("GORACE", "atexit_sleep_ms=0") }

// exits runs a command and checks its exit code: exits 64 holdfast lock.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND ARG...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	got := 0
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("%s: exit code %d, want %d", strings.Join(args[1:], " "), got, want)
	}
}

func TestReferenceIsCurrent(t *testing.T) {
	const path = "../../../../docs/reference/cli.md"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	want, err := replaceGenerated(text, reference(newTree()))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	if string(want) != string(text) {
		t.Errorf("%s is out of date: run make docs", path)
	}
}

func TestReferenceListsExitCodesAndSharedFlagsOnce(t *testing.T) {
	text := string(reference(newTree()))
	rows := []string{"| `--endpoints` | `HOLDFAST_ENDPOINTS` | host:port,... | `127.0.0.1:7420,"}
	for _, c := range exitCodes {
		rows = append(rows, fmt.Sprintf("| %d | %s |\n", c.code, strings.ReplaceAll(c.meaning, "\n", " ")))
	}
	for _, row := range rows {
		if n := strings.Count(text, "\n"+row); n != 1 {
			t.Errorf("row %q appears %d times, want 1", row, n)
		}
	}
}

// TestEverySettingIsDescribed checks the format of the flag descriptions.
func TestEverySettingIsDescribed(t *testing.T) {
	env, _ := newTree()
	for cmd := range env.Tables() {
		for _, s := range settingsOf(env, cmd) {
			switch {
			case s.Usage == "" || s.Kind == "":
				t.Errorf("%s --%s: missing description or value type", cmd.Name(), s.Name)
			case strings.HasSuffix(s.Usage, ".") || strings.ToUpper(s.Usage[:1]) != s.Usage[:1]:
				t.Errorf("%s --%s: %q: must start with a capital and have no trailing period", cmd.Name(), s.Name, s.Usage)
			}
		}
	}
}

// runAdmin runs a command line and returns its exit code, standard output and standard error.
func runAdmin(t *testing.T, line string, environ ...string) (int, string, string) {
	var out, errs bytes.Buffer
	code := run(t.Context(), strings.Fields(line), environ, streams{Out: &out, Err: &errs}).Code
	return code, out.String(), errs.String()
}

// newTree returns all commands, and their Env.
func newTree(environ ...string) (*cli.Env, *cobra.Command) {
	env := cli.New(environ, nil, io.Discard, io.Discard)
	return env, newRoot(env)
}

func settingsOf(env *cli.Env, cmd *cobra.Command) (rows []*settings.Setting) {
	for _, t := range env.Tables()[cmd] {
		rows = append(rows, t.Rows()...)
	}
	return rows
}

// allFlags returns the flags of all commands.
func allFlags() []string {
	env, _ := newTree()
	flags := []string{"--help"}
	for cmd := range env.Tables() {
		for _, s := range settingsOf(env, cmd) {
			flags = append(flags, "--"+s.Name)
		}
	}
	return flags
}

// unknownVariables returns the variable if no command knows it.
func unknownVariables(name string) []settings.UnknownVariable {
	env, _ := newTree(name + "=x")
	return cli.UnknownVariables(env)
}

func TestHelpIsCompleteAndFitsATerminal(t *testing.T) {
	env, root := newTree()
	for _, cmd := range append(documentedCommands(root), root) {
		name := cmd.CommandPath()
		_, help, _ := runAdmin(t, strings.TrimPrefix(name, "holdfast")+" --help")
		lines := strings.Split(help, "\n")
		if at := slices.Index(lines, "Usage:"); at < 0 || at > 10 {
			t.Errorf("%s: the usage is at line %d", name, at)
		}
		for _, line := range lines {
			if len(line) > 100 || len(line) > helpWidth && strings.HasPrefix(line, "      ") {
				t.Errorf("%s: too wide: %s", name, line)
			}
		}
		want := strings.Split(cmd.Long, "\n\n")
		for _, s := range settingsOf(env, cmd) {
			want = append(want, " --"+s.Name)
		}
		for _, part := range want {
			if !strings.Contains(help, part) {
				t.Errorf("%s: the help lacks %q", name, part)
			}
		}
	}
}
