//go:build integration

package command

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
	"github.com/holdfast-lock/holdfast/internal/testutil/waitfor"
)

// devPorts is the number of consecutive ports that "holdfast dev" spans.
const devPorts = (connect.DevNodes-1)*connect.DevStride + 4

// TestClusterScripts runs the real binary against real nodes, which have the default timeouts. A script starts one
// of these:
//
//   - "throwaway SERVE-FLAG...", a single node. It has no elections, so prefer it.
//   - "holdfast serve $SINGLE", a single node that the script stops itself.
//   - "holdfast dev --base-port $BASE", three nodes at $CLIENTS and $ADMINS. A busy machine can cause an election
//     at any time, so what depends on which node leads belongs in package operatorcmd.
func TestClusterScripts(t *testing.T) {
	binary := clustertest.Binary(t)
	testscript.Run(t, testscript.Params{
		Dir:                "testdata/cluster",
		RequireUniqueNames: true,
		Setup: func(env *testscript.Env) error {
			base, release, err := testport.Claim(devPorts)
			if err != nil {
				return err
			}
			env.Defer(release)
			clients, peer, admins := connect.DevAddrs(base, connect.ClientPort), connect.DevAddrs(base, connect.PeerPort)[0], connect.DevAddrs(base, connect.AdminPort)
			env.Setenv("PATH", filepath.Dir(binary)+":"+env.Getenv("PATH"))
			env.Setenv("BASE", fmt.Sprint(base))
			env.Setenv("CLIENTS", strings.Join(clients, ","))
			env.Setenv("OTHERS", "n2="+clients[1]+",n3="+clients[2])
			env.Setenv("ADMINS", strings.Join(admins, ","))
			env.Setenv("SINGLE", fmt.Sprintf("--node-id n1 --data-dir data --peers n1=%s --peer-addr %[1]s --client-addr %s --admin-addr %s", peer, clients[0], admins[0]))
			env.Setenv("HOLDFAST_ENDPOINTS", env.Getenv("CLIENTS"))
			env.Setenv("HOLDFAST_ADMIN_ENDPOINTS", env.Getenv("ADMINS"))
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": exits, "eventually": eventually, "killleader": killLeader, "token": token,
			"throwaway": func(ts *testscript.TestScript, _ bool, args []string) { startThrowaway(ts, binary, args, t) },
		},
	})
}

// startThrowaway starts a single node that ends with the script, and points the script's commands at it.
func startThrowaway(ts *testscript.TestScript, binary string, flags []string, t *testing.T) {
	cmd := exec.Command(binary, append([]string{"dev", "--throwaway", "--"}, flags...)...)
	cmd.Dir, cmd.Stderr = ts.MkAbs("."), t.Output()
	stdout, err := cmd.StdoutPipe()
	ts.Check(errors.Join(err, cmd.Start()))
	ts.Defer(func() {
		if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
			t.Errorf("%s: stop the node: %v", ts.Name(), err)
		}
	})
	line, err := bufio.NewReader(stdout).ReadString('\n')
	ts.Check(err)
	for variable := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(variable, "=")
		ts.Setenv(name, value)
	}
}

// eventually polls a command that only observes, until it succeeds.
func eventually(ts *testscript.TestScript, neg bool, args []string) {
	ts.Check(waitfor.Real(clustertest.Patience, func() error {
		if err := ts.Exec(args[0], args[1:]...); (err == nil) == neg {
			return fmt.Errorf("%s: %v", strings.Join(args, " "), err)
		}
		return nil
	}))
}

// killLeader kills the leader's process: killleader OUTPUT-OF-DEV.
func killLeader(ts *testscript.TestScript, _ bool, args []string) {
	admins := &adminclient.Client{Endpoints: strings.Split(ts.Getenv("ADMINS"), ","), Timeout: clustertest.Patience}
	members, err := admins.LeaderMembers(context.Background())
	ts.Check(err)
	leader := members.Leader
	for line := range strings.Lines(ts.ReadFile(args[0])) {
		var id string
		var pid int
		if n, _ := fmt.Sscanf(line, "%s pid %d", &id, &pid); n == 2 && id == leader {
			p, err := os.FindProcess(pid)
			ts.Check(err)
			ts.Check(p.Kill())
			return
		}
	}
	ts.Fatalf("%s has no pid for %s", args[0], leader)
}

// token stores the token from the last command's JSON output in a variable.
func token(ts *testscript.TestScript, _ bool, args []string) {
	_, rest, _ := strings.Cut(ts.ReadFile("stdout"), `"token": "`)
	text, _, ok := strings.Cut(rest, `"`)
	if !ok {
		ts.Fatalf("no token in the output")
	}
	ts.Setenv(args[0], text)
}
