package settings

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// sample is a table with a setting of every kind.
type sample struct {
	file  string
	name  string
	count int
	big   uint64
	wait  time.Duration
	on    bool
	level string
	peers []string
}

func (s *sample) table() *Table {
	*s = sample{name: "none", count: 3, big: 4, wait: 2 * time.Minute, level: "info", peers: []string{"a", "b"}}
	t := New()
	t.String(&s.file, "config", "file", "File").NoFile = true
	t.Group("Things")
	t.String(&s.name, "node-id", "name", "Name")
	t.Int(&s.count, "max-things", "Things at once")
	t.Uint64(&s.big, "threshold", "Threshold")
	t.Duration(&s.wait, "wait-time", "Time to wait")
	t.Bool(&s.on, "on", "Switch")
	t.Choice(&s.level, "level", "Level", "info", "warn")
	t.List(&s.peers, "peers", "id=host:port,...", "Peers")
	return t
}

// load parses args, then loads the environment and, if not empty, the file contents.
func (s *sample) load(t *testing.T, args, environ []string, file string) error {
	t.Helper()
	table := s.table()
	fs := pflag.NewFlagSet("test", pflag.ContinueOnError)
	table.Bind(fs)
	if err := fs.Parse(args); err != nil {
		return err
	}
	src := Sources{Environ: environ}
	if file != "" {
		src.File = filepath.Join(t.TempDir(), "holdfast.yaml")
		if err := os.WriteFile(src.File, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return table.Load(src)
}

func TestPrecedence(t *testing.T) {
	flag, env, file := []string{"--node-id=flag"}, []string{"HOLDFAST_NODE_ID=env"}, "node-id: file"
	for _, c := range []struct {
		args, environ []string
		file, want    string
	}{
		{nil, nil, "", "none"},
		{nil, nil, file, "file"},
		{nil, env, "", "env"},
		{nil, env, file, "env"},
		{flag, nil, "", "flag"},
		{flag, nil, file, "flag"},
		{flag, env, "", "flag"},
		{flag, env, file, "flag"},
		{nil, []string{"HOLDFAST_NODE_ID="}, file, "file"}, // an empty variable is unset
	} {
		var s sample
		if err := s.load(t, c.args, c.environ, c.file); err != nil {
			t.Fatal(err)
		}
		if s.name != c.want {
			t.Errorf("flags %v, environment %v, file %q: got %q, want %q", c.args, c.environ, c.file, s.name, c.want)
		}
	}
}

func TestEveryKindFromEverySource(t *testing.T) {
	check := func(s sample, source string) {
		t.Helper()
		if s.count != 9 || s.big != 10 || s.wait != 1500*time.Millisecond || !s.on || s.level != "warn" || !slices.Equal(s.peers, []string{"n1=h:1", "n2=h:2"}) {
			t.Errorf("%s: %+v", source, s)
		}
	}
	var s sample
	if err := s.load(t, []string{"--max-things=9", "--threshold=10", "--wait-time=1.5s", "--on", "--level=warn", "--peers=n1=h:1, n2=h:2"}, nil, ""); err != nil {
		t.Fatal(err)
	}
	check(s, "flags")
	if err := s.load(t, nil, []string{"HOLDFAST_MAX_THINGS=9", "HOLDFAST_THRESHOLD=10", "HOLDFAST_WAIT_TIME=1.5s", "HOLDFAST_ON=true", "HOLDFAST_LEVEL=warn", "HOLDFAST_PEERS=n1=h:1,n2=h:2"}, ""); err != nil {
		t.Fatal(err)
	}
	check(s, "environment")
	const rest = "max-things: 9\nthreshold: 10\nwait-time: 1.5s\non: true\nlevel: warn\n"
	for _, peers := range []string{
		"peers: n1=h:1,n2=h:2", "peers: [n1=h:1, n2=h:2]", "peers:\n  n1: h:1\n  n2: h:2\n", "peers: |\n  n1=h:1\n  n2=h:2\n",
		"peers:\n- n1: h:1\n- n2=h:2\n", "Peers:\n- id: n1\n  address: h:1\n- {addr: 'h:2', name: n2}\n",
	} {
		if err := s.load(t, nil, nil, rest+peers); err != nil {
			t.Fatal(err)
		}
		check(s, peers)
	}
}

// A repeated list flag is an error: with only half of --peers, a node would bootstrap a separate
// cluster.
func TestRepeatedListFlagIsRejected(t *testing.T) {
	var peers []string
	table := NewLocal()
	table.List(&peers, "peers", "id=host:port,...", "")
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	table.Bind(flags)
	if err := flags.Parse([]string{"--peers=n1=h:1", "--peers", "n2=h:2"}); err == nil || !strings.Contains(err.Error(), "--peers: specified more than once; use one comma-separated list") {
		t.Errorf("%v; %v", err, peers)
	}
}

func TestPlainQuotesKeepTypographicOnes(t *testing.T) {
	var s sample
	err := s.load(t, nil, nil, "node-id: &name '“a”'\npeers:\n- *name\n- \"“b”\"\n")
	if got := s.name + strings.Join(s.peers, ""); err != nil || got != "“a”“a”“b”" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestEmptyFile(t *testing.T) {
	for _, file := range []string{"# nothing\n", "---\n", "~\n", "node-id:\n"} {
		var s sample
		if err := s.load(t, nil, nil, file); err != nil || s.name != "none" {
			t.Errorf("%q: %v, %+v", file, err, s)
		}
	}
}

func TestErrorsNameSourceAndFix(t *testing.T) {
	for _, c := range []struct {
		name          string
		args, environ []string
		file          string
		want          []string
	}{
		{"unknown key", nil, nil, "node-id: a\nnode-idd: b\n", []string{"node-idd", "line 2", "did you mean node-id?"}},
		{"config key in the file", nil, nil, "config: x\n", []string{"config"}},
		{"bad duration flag", []string{"--wait-time=soon"}, nil, "", []string{"--wait-time", `"soon" is not a duration`, "10s"}},
		{"negative duration", []string{"--wait-time=-5s"}, nil, "", []string{"--wait-time", "negative"}},
		{"bad number in environment", nil, []string{"HOLDFAST_MAX_THINGS=many"}, "", []string{"HOLDFAST_MAX_THINGS", "many"}},
		{"negative number", nil, []string{"HOLDFAST_THRESHOLD=-1"}, "", []string{"HOLDFAST_THRESHOLD", "-1"}},
		{"bad boolean in file", nil, nil, "on: maybe\n", []string{"on in ", "line 1", "maybe", "true or false"}},
		{"bad choice", []string{"--level=loud"}, nil, "", []string{"--level", "loud", "info, warn"}},
		{"bad value overridden by a flag", []string{"--max-things=1"}, nil, "max-things: many\n", []string{"max-things", "many"}},
		{"duplicate key", nil, nil, "on: true\non: false\n", []string{"on", "duplicate"}},
		{"a list where a value belongs", nil, nil, "node-id: [a, b]\n", []string{"node-id", "single value"}},
		{"two spellings of a key", nil, nil, "node_id: a\nnodeId: b\n", []string{"nodeId", "line 2", "set node-id once"}},
		{"unknown fields in an item", nil, nil, "peers: [{id: n1, host: h, port: 1}]\n", []string{"peers", "id: address"}},
		{"typographic quotes", nil, nil, "node-id: “n1”\n", []string{"line 1", "typographic quotes"}},
		{"typographic quotes in a list", nil, nil, "peers: [n1=a, “n2=b”]\n", []string{"line 1", "typographic quotes"}},
		{"typographic quotes in a mapping", nil, nil, "peers:\n  “n1”: a\n", []string{"typographic quotes"}},
		{"typographic quotes in an item", nil, nil, "peers:\n- {id: n1, address: ‘a’}\n", []string{"typographic quotes"}},
		{"Latin-1", nil, nil, "on: true\n# caf\xe9\n", []string{"line 2", "UTF-8 text"}},
		{"lists in a list", nil, nil, "peers: [[a]]\n", []string{"peers"}},
		{"not a mapping", nil, nil, "- a\n", []string{"--config"}},
		{"not YAML", nil, nil, "a: b: c\n", []string{"--config", "YAML"}},
		{"two documents", nil, nil, "on: true\n---\non: false\n", []string{"--config", "more than one"}},
		{"too large", nil, nil, strings.Repeat("# padding\n", textfile.MaxBytes/10+1), []string{"--config", "larger"}},
	} {
		var s sample
		err := s.load(t, c.args, c.environ, c.file)
		var bad *Error
		if !errors.As(err, &bad) {
			t.Errorf("%s: %v is not an *Error", c.name, err)
			continue
		}
		for _, want := range c.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %q does not contain %q", c.name, err, want)
			}
		}
	}
}

func TestMissingFile(t *testing.T) {
	var s sample
	err := s.table().Load(Sources{File: "/no/such/file.yaml"})
	if err == nil || !strings.Contains(err.Error(), "/no/such/file.yaml") {
		t.Error(err)
	}
}

func TestLocalTableIgnoresEnvironment(t *testing.T) {
	lease := 15 * time.Second
	table := NewLocal()
	table.Duration(&lease, "lease", "Lease")
	if err := table.Load(Sources{Environ: []string{"HOLDFAST_LEASE=99s"}}); err != nil || lease != 15*time.Second {
		t.Error(lease, err)
	}
}

func TestMarkdown(t *testing.T) {
	var s sample
	var b strings.Builder
	s.table().Markdown(&b)
	for _, want := range []string{
		"Things:\n", "| `--node-id` | `HOLDFAST_NODE_ID` | name | `none` | Name |\n",
		"| `--wait-time` | `HOLDFAST_WAIT_TIME` | duration | `2m` | Time to wait |\n", `info\|warn`, "`a,b`",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}
