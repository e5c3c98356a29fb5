package servecmd

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// run runs a command line and returns its exit code.
func run(ctx context.Context, args, environ []string, stderr io.Writer) int {
	env := cli.New(environ, nil, io.Discard, stderr)
	return cli.Execute(ctx, env, cli.Assemble(env, new(cobra.Command), Commands(env)...), args).Code
}

func runLine(t *testing.T, line string) (code int, stderr string) {
	var b strings.Builder
	code = run(t.Context(), strings.Fields(line), nil, &b)
	return code, b.String()
}

// A setting that the operator gave is obeyed even if its value is the default.
func TestGivenSnapshotSettingsAreStrict(t *testing.T) {
	for flag, want := range map[string][2]bool{
		"--snapshot-threshold=100": {false, false},
		"--snapshot-interval=10s":  {true, false},
		"--trailing-logs=81920":    {false, true},
	} {
		var c serveConfig
		table, flags := serveSettings(&c), pflag.NewFlagSet("serve", pflag.ContinueOnError)
		table.Bind(flags)
		if err := flags.Parse([]string{"--node-id=n1", "--data-dir=unused", "--peers=n1=127.0.0.1:7421", flag}); err != nil {
			t.Fatal(err)
		}
		if err := table.Load(settings.Sources{}); err != nil {
			t.Fatal(err)
		}
		if err := c.finish(); err != nil {
			t.Fatal(err)
		}
		if got := [2]bool{c.node.StrictSnapshotInterval, c.node.StrictTrailingLogs}; got != want {
			t.Errorf("%s: strict interval and trailing logs are %v, want %v", flag, got, want)
		}
	}
}

// Every number and duration is given extreme values. An error must name that flag, and only flags that exist.
func TestValidationErrorsNameTheFlag(t *testing.T) {
	table := serveSettings(new(serveConfig))
	flag, field := regexp.MustCompile(`--([a-z-]+)`), regexp.MustCompile(`\b([A-Z][a-z]+){2,}\b`)
	rejected := 0
	for _, row := range table.Rows() {
		for _, value := range map[string][]string{"int": {"0", "9999999999999"}, "size": {"0", "9TiB"}, "duration": {"0s", "9999h"}}[row.Kind] {
			code, text := runLine(t, "serve --check-config --node-id=n1 --data-dir=unused --peers=n1=127.0.0.1:7421 --"+row.Name+"="+value)
			if code == exit.OK {
				continue
			}
			rejected++
			if code != exit.Config || !strings.Contains(text, "--"+row.Name) || field.MatchString(text) {
				t.Errorf("--%s=%s: exit code %d: %s", row.Name, value, code, text)
			}
			for _, named := range flag.FindAllStringSubmatch(text, -1) {
				if !table.Has(named[1]) {
					t.Errorf("--%s=%s: %s does not exist: %s", row.Name, value, named[0], text)
				}
			}
		}
	}
	if rejected < 40 {
		t.Errorf("only %d values were rejected", rejected)
	}
}

func TestEverySizeTakesUnits(t *testing.T) {
	for text, want := range map[string]int{"256MiB": 256 << 20, "1.5gi": 3 << 29, "8MB": 8e6, "4194304": 4 << 20} {
		c := finishedConfig(t, fmt.Sprintf("--peers n1=127.0.0.1 --history-bytes %s --snapshot-bytes %[1]s --max-value-bytes %[1]s "+
			"--write-buffer-bytes %[1]s --memory-budget %[1]s", text))
		got := []int{int(c.node.HistoryBytes), int(c.node.SnapshotBytes), c.frontend.MaxValueBytes, c.frontend.WriteBufferBytes, c.frontend.MemoryBudget}
		if slices.Min(got) != want || slices.Max(got) != want {
			t.Errorf("%s: got %v, want %d", text, got, want)
		}
	}
}

// A value that reads like the name of a field is quoted as it was given.
func TestValidationErrorsKeepTheValue(t *testing.T) {
	_, text := runLine(t, "serve --check-config --node-id=n1 --data-dir=unused --peers=n1=127.0.0.1:7421 --cluster-name=Peers/Version --max-peer-conns=1")
	if !strings.HasPrefix(text, `holdfast: --cluster-name "Peers/Version": `) || !strings.HasSuffix(text, "; --max-peer-conns is 1: use 16 to 4096\n") {
		t.Errorf("got %q", text)
	}
}

// Client connections must not use up the file descriptors that the node needs.
func TestSessionsAreCappedByFileLimit(t *testing.T) {
	for limit, want := range map[uint64]int{1 << 20: 20_000, 20_000: 19_360, 4096: 3456, 600: 150, unix.RLIM_INFINITY: 20_000} {
		c := serveConfig{node: cluster.Config{MaxPeerConns: 128}, frontend: frontend.Config{MaxSessions: 20_000}}
		c.capSessions(limit, slog.New(slog.DiscardHandler))
		if c.frontend.MaxSessions != want {
			t.Errorf("file limit %d: MaxSessions = %d, want %d", limit, c.frontend.MaxSessions, want)
		}
		lowered, blamed := want < 20_000, c.frontend.OpenFileLimit == limit
		if lowered != blamed {
			t.Errorf("file limit %d: OpenFileLimit = %d", limit, c.frontend.OpenFileLimit)
		}
	}
}

func TestPrefixesWithWrongSeparators(t *testing.T) {
	file := t.TempDir() + "/holdfast.yaml"
	for value, cause := range map[string]string{
		"a/=1h b/=2h":        "spaces",
		"a/\tb/":             "spaces",
		"a/\u00a0b/":         "spaces",
		"\n  a/=1h\n  b/=2h": "lines that YAML joins",
		">\n  a/\n  b/=2h":   "lines that YAML joins",
		"a/=1h;b/=2h":        "semicolons",
		"[c/, a/; b/]":       "semicolons",
		"a/ = 1h, b/":        "",
		"|\n  a/=1h\n  b/":   "",
		"\n- a/=1h\n- b/":    "",
		"{a/: 1h, b/: 2h}":   "",
	} {
		if err := os.WriteFile(file, []byte("metrics-prefixes: "+value), 0o644); err != nil {
			t.Fatal(err)
		}
		code, text := runLine(t, "serve --check-config --node-id=n1 --data-dir=d --peers=n1=127.0.0.1 --config="+file)
		warned := strings.Contains(text, "warning: --metrics-prefixes")
		if code != exit.OK || warned != (cause != "") || !strings.Contains(text, cause) {
			t.Errorf("%q: exit code %d: %s", value, code, text)
		}
	}
}
