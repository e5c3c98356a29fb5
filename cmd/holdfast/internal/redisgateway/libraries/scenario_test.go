//go:build integration && nightly && linux

package libraries

import (
	"bufio"
	"context"
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// steps are what a test does when a scenario prints "step: NAME". The scenario then waits for a line of input.
type steps map[string]func()

// A runner is the command line of a program with scenarios for the libraries of one language.
type runner []string

// run runs a scenario against the server at addr. It must succeed, and ask for each of the steps once.
func (r runner) run(t *testing.T, scenario, addr, option string, todo steps) {
	t.Helper()
	_, port, err := net.SplitHostPort(addr)
	check(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	cmd := exec.CommandContext(ctx, r[0], r[1:]...)
	cmd.Args = append(cmd.Args, scenario, port, option)
	stderr := &clustertest.Log{}
	cmd.Stderr = stderr
	defer func() { t.Log(stderr) }()
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())

	for lines := bufio.NewScanner(out); lines.Scan(); {
		name, isStep := strings.CutPrefix(lines.Text(), "step: ")
		if !isStep {
			continue
		}
		if todo[name] == nil {
			t.Fatalf("%s asks for the unexpected step %q", scenario, name)
		}
		todo[name]()
		delete(todo, name)
		_, err := io.WriteString(in, "\n")
		check(t, err)
	}
	if err := cmd.Wait(); err != nil || len(todo) > 0 {
		t.Fatalf("%s has ended with %d steps left: %v", scenario, len(todo), err)
	}
}

// runWithFailover runs a scenario whose step "fail over" kills the leader.
func (r runner) runWithFailover(t *testing.T, scenario, option string) {
	t.Helper()
	c := clustertest.Start(t, 3)
	r.run(t, scenario, startGateway(t, c).addr, option, steps{"fail over": func() {
		c.WaitReady().Kill()
		c.WaitLeader()
	}})
}

// prepare runs a tool that installs or compiles.
func prepare(t *testing.T, dir string, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// startProxy puts a proxy in front of target. See proxy.New for name.
func startProxy(t *testing.T, target string, name func(*bufio.Reader) (string, error)) *proxy.Proxy {
	ln, err := net.Listen("tcp", testport.Addr(testport.Reserve(t, 1)))
	check(t, err)
	p := proxy.New(ln, target, name)
	t.Cleanup(p.Close)
	return p
}
