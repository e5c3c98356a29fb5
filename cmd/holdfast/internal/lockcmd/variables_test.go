package lockcmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
)

// lockWithVariables runs "holdfast lock job FLAGS -- true" up to the acquire, and reports whether it got that far.
func lockWithVariables(t *testing.T, flags string, environ ...string) (accepted bool, stderr string) {
	t.Helper()
	var out strings.Builder
	open := func(context.Context, *lockConfig) (locker, error) {
		accepted = true
		return nil, &exit.Error{Code: exit.Unavailable}
	}
	execute(t, cli.New(environ, nil, &out, &out), open, strings.Fields("lock job "+flags+" -- true"))
	return accepted, out.String()
}

func TestVariablesOfEssentialFlagsAreRefused(t *testing.T) {
	for _, c := range []struct{ line, name, flag string }{
		{"lock job -- true", "HOLDFAST_ONCE", "--once"},
		{"lock job -- true", "HOLDFAST_AT_LEAST", "--at-least"},
		{"lock job --once 1h -- true", "HOLDFAST_AT_MOST", "--at-most"},
		{"lock job -- true", "HOLDFAST_LEASE", "--lease"},
		{"acquire job", "HOLDFAST_LEASE", "--lease"},
		{"keep job 7", "HOLDFAST_LEASE", "--lease"},
	} {
		code, _, stderr := runWithoutCluster(t, c.line, c.name+"=600")
		if code != exit.Config || !strings.Contains(stderr, c.name+" has no effect; give "+c.flag+" ") {
			t.Errorf("%s with %s: exit code %d: %s", c.line, c.name, code, stderr)
		}
		if accepted, stderr := lockWithVariables(t, c.flag+" 10m", c.name+"=600"); !accepted || stderr != "" {
			t.Errorf("%s beside its flag: %s", c.name, stderr)
		}
		for _, empty := range []string{"", "\r"} {
			if accepted, stderr := lockWithVariables(t, "", c.name+"="+empty); !accepted || stderr != "" {
				t.Errorf("%s=%q: %s", c.name, empty, stderr)
			}
		}
	}

	_, stderr := lockWithVariables(t, "", "HOLDFAST_ONCE=1h", "HOLDFAST_AT_MOST=5m")
	if !strings.Contains(stderr, "HOLDFAST_AT_MOST and HOLDFAST_ONCE have no effect") {
		t.Errorf("the error does not name both variables: %s", stderr)
	}
}

func TestVariablesOfOtherFlagsCauseAWarning(t *testing.T) {
	for _, name := range []string{"WAIT", "LIMIT", "SHARED", "VALUE", "LABEL", "CONFLICT_EXIT_CODE", "KILL_AFTER", "KILL_MODE"} {
		accepted, stderr := lockWithVariables(t, "", "HOLDFAST_"+name+"=2")
		if !accepted || !strings.Contains(stderr, "warning: environment variable HOLDFAST_"+name+" is ignored") {
			t.Errorf("%s: accepted: %v: %s", name, accepted, stderr)
		}
	}

	accepted, stderr := lockWithVariables(t, "--wait 5s", "HOLDFAST_WAIT=5s", "HOLDFAST_KEY=a", "HOLDFAST_CLUSTER_NAME=prod", "HOLDFAST_AFTER=1h")
	if !accepted || stderr != "" {
		t.Errorf("accepted: %v: %s", accepted, stderr)
	}
}

func TestLeaseOfAnEnclosingLock(t *testing.T) {
	// below returns the environment of the command of a lock that runs in environ.
	below := func(environ []string, lease time.Duration) []string {
		cfg := &lockConfig{lockRequest: &lockRequest{keys: []string{"outer"}, lease: lease, shared: true}, dialer: &connect.Dialer{}}
		return childEnviron(cli.New(environ, nil, nil, nil), cfg, map[string]grantID{"outer": {token: 7, owner: 1}})
	}
	filtered := []string{"HOLDFAST_KEY=k", "HOLDFAST_TOKEN=7", "HOLDFAST_LEASE=15"}

	for name, c := range map[string]struct {
		environ  []string
		accepted bool
	}{
		"inherited":              {below(nil, time.Minute), true},
		"through two locks":      {below(below(nil, time.Minute), time.Hour), true},
		"changed":                {append(below(nil, time.Minute), "HOLDFAST_LEASE=90"), false},
		"changed to the outer's": {append(below(below(nil, time.Minute), time.Hour), "HOLDFAST_LEASE=60"), false},
		"filtered":               {filtered, true},
		"filtered, changed":      {append(filtered, "HOLDFAST_LEASE=5m"), false},
		"a script's own token":   {[]string{"HOLDFAST_TOKEN=7", "HOLDFAST_LEASE=15"}, false},
	} {
		accepted, stderr := lockWithVariables(t, "", c.environ...)
		if accepted != c.accepted || (stderr == "") != c.accepted {
			t.Errorf("%s: accepted: %v: %s", name, accepted, stderr)
		}
	}
}

// The lease of an enclosing lock is renewed, so it says nothing about the lease that acquire needs.
func TestAcquireRequiresALease(t *testing.T) {
	for _, environ := range [][]string{nil, {"HOLDFAST_LEASE="}, {"HOLDFAST_LEASE=15", envEnclosing + "=lease=15"}} {
		code, _, stderr := runWithoutCluster(t, "acquire job", environ...)
		if code != exit.Usage || !strings.HasPrefix(stderr, "holdfast: missing --lease") {
			t.Errorf("%q: exit code %d: %s", environ, code, stderr)
		}
	}
}
