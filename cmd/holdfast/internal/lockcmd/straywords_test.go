package lockcmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// keysOf runs "holdfast lock LINE -- true" up to the acquire. In line, "␣" is a space within a word.
func keysOf(t *testing.T, line string) (keys []string, code int, stderr string) {
	t.Helper()
	args := strings.Split("lock "+line+" -- true", " ")
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "␣", " ")
	}
	var out strings.Builder
	open := func(_ context.Context, cfg *lockConfig) (locker, error) {
		if keys = cfg.keys; !slices.Equal(cfg.argv, []string{"true"}) {
			t.Errorf("%s: the command is %q", line, cfg.argv)
		}
		return nil, errors.New("no cluster")
	}
	code = execute(t, cli.New(nil, nil, &out, &out), open, args)
	return keys, code, out.String()
}

func TestStrayWordsAreRefused(t *testing.T) {
	for _, c := range []struct{ line, word, remedy string }{
		{"digest --wait 0s --at-least 10 min -E 0", "min", "--at-least 10m;"},
		{"--at-least 10 min digest", "min", "--at-least 10m;"},
		{"digest --at_least=10 Minutes", "Minutes", "--at-least 10m;"},
		{"digest --wait 1h 30m", "30m", "--wait 1h30m;"},
		{"--wait 1 h 30 min digest", "h", "--wait 1h30m;"},
		{"--wait 1h 30 min digest", "30", "--wait 1h30m;"},
		{"digest --kill-after 1.5 s", "s", "--kill-after 1.5s;"},
		{"digest --lease 1 day", "day", "--lease 24h;"},
		{"--key digest --lease 500 ms", "ms", "--lease 500ms;"},
		{"digest --wait 1h 30", "30", "one word"},
		{"digest --wait 1 30m", "30m", "one word"},
		{"digest --wait 1h and 30m", "and", "one word"},
		{"digest --wait 1 1/2 hours", "1/2", "one word"},
		{"digest --at-least 1 week", "week", "one word"},
		{"digest --at-least 10 M", "M", "one word"},
		{"digest --at-least 10 min.", "min.", "one word"},
		{"digest --at-least 10 minuts", "minuts", "one word"},
		{"--limit 1 000 pool", "000", "one number"},
		{"pool -E 0 1", "1", "one number"},
		{"data --shared false", "false", "--shared=false;"},
		{"--shared False data", "False", "--shared=false;"},
		{"--shared 0 data", "0", "--shared=false;"},
		{"k --shared n", "n", "--shared=false;"},
		{"data --shared yes", "yes", "--shared=true;"},
		{"data --shared =off", "=off", "--shared=false;"},
		{"data --shared = false", "=", "--shared=false"},
		{"data --shared 3", "3", "--shared=true"},
		{"deploy --label two words", "words", "--label 'two words';"},
		{"deploy --label=pipeline 812 --wait 1h", "812", "--label 'pipeline 812';"},
		{"--value host one --wait 1h primary", "one", "--value 'host one';"},
		{"--label “two words” deploy", "words”", "--label '“two words”"},
		{`--label "two words" deploy`, `words"`, `--label '"two words"`},
		{"k --endpoints a:7420, b", "b", "--endpoints a:7420,b;"},
		{"k --endpoints a:7420 ,b:7420", ",b:7420", "--endpoints a:7420,b:7420;"},
		{"--endpoints a:7420 b:7420 k", "b:7420", "--endpoints a:7420,b:7420;"},
		{"k --endpoints 127.0.0.1:1 127.0.0.1:2", "127.0.0.1:2", "--endpoints 127.0.0.1:1,127.0.0.1:2;"},
		{"k --endpoints n1 n2 n3", "n2", "--endpoints n1,n2;"},
		{"k wait=5s", "wait=5s", "--wait 5s;"},
		{"wait=5 k", "wait=5", "--wait 5;"},
		{"k AT_LEAST=10m", "AT_LEAST=10m", "--at-least 10m;"},
		{"k atleast 10m", "atleast", "--at-least 10m;"},
		{"k wait 5", "wait", "--wait 5;"},
		{"k wait = 5s", "wait", "--wait 5s;"},
		{"k wait: 5s", "wait:", "--wait 5s;"},
		{"k lease:1m", "lease:1m", "--lease 1m;"},
		{"k wiat=5s", "wiat=5s", "--wait 5s;"},
		{"k timeout=5s", "timeout=5s", "--wait 5s;"},
		{"k limit 4", "limit", "--limit 4;"},
		{"k shared=true", "shared=true", "--shared=true;"},
		{"k label=me", "label=me", "--label me;"},
		{"k HOLDFAST_ENDPOINTS=a:1", "HOLDFAST_ENDPOINTS=a:1", `before "holdfast"`},
		{"k –wait 5s", "–wait", "plain hyphens"},
		{"k —shared", "—shared", "plain hyphens"},
		{"k −−wait=5s", "−−wait=5s", "plain hyphens"},
		{"k ‑E 0", "‑E", "plain hyphens"},
		{"k －－shared", "－－shared", "plain hyphens"},
		{"k - shared", "-", "plain hyphens"},
		{"k ␣--shared", " --shared", "plain hyphens"},
		{"k \u00a0--shared", "\u00a0--shared", "plain hyphens"},
		{"k \u200b--shared", "\u200b--shared", "plain hyphens"},
		{"k ␣ --shared", " ", "continue a line"},
		{"k \\ --shared", "\\", "continue a line"},
	} {
		keys, code, stderr := keysOf(t, c.line)
		if keys != nil || code != exit.Usage || !strings.Contains(stderr, c.remedy) || !strings.Contains(stderr, "for a key, write --key ") {
			t.Errorf("%s: keys %q, exit code %d, want a refusal with %q, got %s", c.line, keys, code, c.remedy, stderr)
		}
		if keys, _, stderr := keysOf(t, "k --key "+strings.ReplaceAll(c.word, " ", "␣")); !slices.Equal(keys, []string{"k", c.word}) {
			t.Errorf("--key %q: keys %q: %s", c.word, keys, stderr)
		}
	}
}

func TestListsOfKeysAreAccepted(t *testing.T) {
	useOwnPrograms(t) // so that no key names a program of this machine
	for line, want := range map[string]string{
		"a b c":                                   "a b c",
		"min max false 30m --at-least 10":         "min max false 30m",
		"--wait 5s min max":                       "min max",
		"--wait 5 minio secrets":                  "minio secrets",
		"--wait 5 7 9":                            "7 9",
		"--wait 1h 42 users":                      "42 users",
		"7 --limit 2 9":                           "7 9",
		"a --wait 5s b --lease 1m c":              "a b c",
		"a --wait 5s 7":                           "a 7",
		"a --shared b":                            "a b",
		"a --shared=true false":                   "a false",
		"--shared 1 2 3":                          "1 2 3",
		"--shared f g":                            "f g",
		"--label me a b":                          "a b",
		"a --label two␣words b":                   "a b",
		"--label --wait a b":                      "a b",
		"--endpoints h:7420 user:1 user:2":        "user:1 user:2",
		"shard=1 env=prod key=7 window=5m":        "shard=1 env=prod key=7 window=5m",
		"lease:42 limit:7 label:x value:1":        "lease:42 limit:7 label:x value:1",
		"wait lease shared label value limit":     "wait lease shared label value limit",
		"a–b ./file /srv/x é":                     "a–b ./file /srv/x é",
		"--at-least 10 min":                       "min",
		"wait=5s":                                 "wait=5s",
		"-k":                                      "-k",
		"-- --wait":                               "--wait",
		"b --key -a --key=wait=5s --wait 1s c":    "b -a wait=5s c",
		"--key -- --key a":                        "-- a",
		"--at-least 10 --key min --key false -E0": "min false",
	} {
		if keys, _, stderr := keysOf(t, line); strings.Join(keys, " ") != want {
			t.Errorf("%s: keys %q, want %s: %s", line, keys, want, stderr)
		}
	}
}
