package lockcmd

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// runWithoutCluster runs a line of any lock command. A line that is accepted fails with exit.Unavailable.
func runWithoutCluster(t *testing.T, line string, environ ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	env := cli.New(append(environ, "HOLDFAST_ENDPOINTS=127.0.0.1:1"), nil, &out, &errs)
	root := cli.Assemble(env, &cobra.Command{Use: "holdfast"}, Commands(env)...)
	code = cli.Execute(t.Context(), env, root, strings.Fields(line)).Code
	return code, out.String(), errs.String()
}

// useOwnPrograms changes to a directory that is the whole PATH. It has the programs kubectl, sync, job.sh and true,
// the plain file notes, and the directory data.
func useOwnPrograms(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	for name, mode := range map[string]os.FileMode{"kubectl": 0o700, "sync": 0o700, "job.sh": 0o700, "true": 0o700, "notes": 0o600} {
		if err := os.WriteFile(name, []byte("#!/bin/sh\n"), mode); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir("data", 0o700); err != nil {
		t.Fatal(err)
	}
}

// Every combination of flock's options, a file and a command is a usage error. The file "sync" is itself a program,
// as in flock "$0".
func TestLinesInFlocksFormAreRefused(t *testing.T) {
	useOwnPrograms(t)
	options := []string{
		"", "--", "-n", "-n --", "-x", "-e --", "-s", "-s --", "-xn --", "-w 5", "-w5 --", "-nE0 --", "-E 0", "-o --", "-F --", "-u", "-h",
		"--nonblock", "--nonb --", "--timeout 5", "--timeout=5 --", "--wait 5", "--shared", "--exclusive --", "--verbose --",
	}
	commands := []string{
		"kubectl", "kubectl get pods", "kubectl -h", "kubectl --help", "kubectl -hh", "kubectl --wait 5", "-c kubectl", "--command kubectl",
		"kubectl exec db-0 -- true", "kubectl -- true", "./job.sh -- true", "kubectl -h -- true", "kubectl --shared -- true",
		"kubectl --key x -- true", "kubectl -n prod exec db-0 -- true",
	}
	for _, name := range []string{"lock", "acquire", "acquire --lease 1h"} {
		for _, option := range options {
			for _, command := range commands {
				line := strings.Join([]string{name, option, "sync", command}, " ")
				if code, stdout, stderr := runWithoutCluster(t, line); code != exit.Usage || stdout != "" {
					t.Errorf("%s: exit code %d, stdout %.40q, stderr %q", line, code, stdout, stderr)
				}
			}
		}
	}
}

func TestFlocksOptionsAreAnswered(t *testing.T) {
	for line, want := range map[string]string{
		"lock -n job true":           "for flock's -n, write --wait 0s;",
		"lock -n job -- true":        "for flock's -n, write --wait 0s;",
		"lock job -n -- true":        "for flock's -n, write --wait 0s;",
		"lock -n -- true":            "[flags] -- KEY -- COMMAND",
		"lock --nonblock job true":   "for flock's --nonblock, write --wait 0s;",
		"lock -w 5 job true":         "for flock's -w, write --wait and the time;",
		"lock -o job true":           "for flock's -o, write --leave-running;",
		"lock --timeout 5 job true":  "for flock's --timeout, write --wait and the time;",
		"lock -sw0.5 job true":       "write --wait and the time; for flock's -s, write --shared;",
		"lock -x job true":           "exclusive by default",
		"lock job -c true":           "holdfast lock KEY -- sh -c",
		"acquire -n job --lease 1h":  "for flock's -n, write --wait 0s;",
		"acquire job -w5 --lease 1h": "for flock's -w, write --wait and the time;",
		"acquire -u 9":               "holdfast release KEY TOKEN",
	} {
		if code, _, stderr := runWithoutCluster(t, line); code != exit.Usage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, want a usage error with %q: %s", line, code, want, stderr)
		}
	}

	for _, line := range []string{"lock job head -n 1", "lock job sh -c true", "lock job -z -- true", "query -n job"} {
		if code, _, stderr := runWithoutCluster(t, line); code != exit.Usage || strings.Contains(stderr, "flock") {
			t.Errorf("%s: exit code %d, want a usage error that does not name flock: %s", line, code, stderr)
		}
	}
}

func TestSecondKeyThatNamesAProgram(t *testing.T) {
	useOwnPrograms(t)
	for line, word := range map[string]string{
		"job kubectl exec db-0": "kubectl", "job sync": "sync", "sync sync": "sync", "job ./job.sh": "./job.sh",
		"job --wait 5s sync": "sync", "--key job sync": "sync", "job sync --key a": "sync",
	} {
		keys, code, stderr := keysOf(t, line)
		if keys != nil || code != exit.Usage || !strings.HasSuffix(stderr, "for a key, write --key "+word+"\n") {
			t.Errorf("%s: keys %q, exit code %d: %s", line, keys, code, stderr)
		}
	}

	for _, line := range []string{
		"sync", "sync job", "job --key sync", "sync --key sync", "--key job --key sync", "job --key a sync", "job a sync",
		"job data", "job ./data", "job notes", "job ./notes", "job ./missing", "-nightly", "-- -n", "--key -n",
	} {
		want := slices.DeleteFunc(strings.Fields(line), func(word string) bool { return word == "--key" || word == "--" })
		if keys, _, stderr := keysOf(t, line); !slices.Equal(keys, want) {
			t.Errorf("%s: keys %q: %s", line, keys, stderr)
		}
	}
}

func TestHelpSucceedsOnlyAlone(t *testing.T) {
	for _, name := range []string{"lock", "acquire", "keep", "renew", "release", "query", "watch"} {
		for _, line := range []string{name + " -h", name + " --help", "help " + name} {
			if code, stdout, stderr := runWithoutCluster(t, line); code != exit.OK || !strings.Contains(stdout, "Usage:") {
				t.Errorf("%s: exit code %d, stdout %q, stderr %q", line, code, stdout, stderr)
			}
		}
		for _, rest := range []string{"job --help", "-h 7", "-h --endpoints 127.0.0.1:1", "-h -- true", "job df -h"} {
			code, stdout, stderr := runWithoutCluster(t, name+" "+rest)
			if code != exit.Usage || stdout != "" || !strings.HasPrefix(stderr, "holdfast: nothing was done") {
				t.Errorf("%s %s: exit code %d, stdout %.40q, stderr %q", name, rest, code, stdout, stderr)
			}
		}
	}
}
