package devcmd

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// controlName is the Unix socket in the data directory on which "holdfast dev" accepts "dev stop" and
// "dev start". A request is one line, "stop n1 KILL" or "start n1". The response is one line, "ok" or
// an error message.
const controlName = "control"

const controlTimeout = 5 * time.Second

// devSignals are the signals that "dev stop" can send.
var devSignals = map[string]syscall.Signal{
	"TERM": syscall.SIGTERM, "KILL": syscall.SIGKILL, "STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT,
}

func newDevStop(env *cli.Env) *cobra.Command {
	signal := "TERM"
	local := settings.NewLocal()
	local.Choice(&signal, "signal", "TERM for a graceful shutdown, KILL to simulate a crash, STOP to pause the node, CONT to resume it", "TERM", "KILL", "STOP", "CONT").Synonyms = map[string]string{
		"sigterm": "TERM", "sigkill": "KILL", "sigstop": "STOP", "sigcont": "CONT", "15": "TERM", "9": "KILL",
	}
	return devControl(env, "stop NODE", "Stop, kill or pause one node of a running \"holdfast dev\"",
		`Send a signal to one node (n1, n2 or n3) of the "holdfast dev" that is running
with the same --base-port and --data-dir. The node stays down until "holdfast
dev start", unless dev was started with --restart.`, local, func(node string) string { return "stop " + node + " " + signal })
}

func newDevStart(env *cli.Env) *cobra.Command {
	return devControl(env, "start NODE", "Restart a stopped node of a running \"holdfast dev\"",
		`Start one node (n1, n2 or n3) of the "holdfast dev" that is running with the
same --base-port and --data-dir. Nothing happens if the node is already running.`, settings.NewLocal(), func(node string) string { return "start " + node })
}

// devControl returns a command that sends one request to a running "holdfast dev".
func devControl(env *cli.Env, use, short, long string, t *settings.Table, line func(node string) string) *cobra.Command {
	cfg := devConfig{basePort: connect.DevBasePort}
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: cli.ExactArgs("NODE")}
	env.Declare(cmd, t)
	t.Int(&cfg.basePort, "base-port", "The --base-port of the running \"holdfast dev\"")
	t.String(&cfg.dataDir, "data-dir", "dir", "The --data-dir of the running \"holdfast dev\", if it was set")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		dir, err := DirName(cfg.basePort, cfg.dataDir)
		if err != nil {
			return exit.Configf("--data-dir: %v", err)
		}
		return sendControl(filepath.Join(dir, controlName), line(args[0]))
	}
	return cmd
}

func sendControl(path, line string) error {
	conn, err := net.DialTimeout("unix", path, controlTimeout)
	if err != nil {
		return exit.Errorf(exit.Unavailable, "no \"holdfast dev\" is listening at %s: %v; if it was started with --base-port or --data-dir, pass the same flags here", path, err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(controlTimeout))
	fmt.Fprintln(conn, line)
	answer, err := bufio.NewReader(conn).ReadString('\n')
	answer = strings.TrimSpace(answer)
	switch {
	case err != nil:
		return exit.Errorf(exit.Unavailable, "no response from \"holdfast dev\": %v", err)
	case answer != "ok":
		return exit.Usagef("%s", answer)
	}
	return nil
}

// listen serves the control socket until the returned function is called.
func (f *fleet) listen(path string) (stop func(), err error) {
	if conn, err := net.DialTimeout("unix", path, controlTimeout); err == nil {
		_ = conn.Close()
		return nil, errors.New("another \"holdfast dev\" is using this directory")
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // stale socket of a killed dev
		return nil, err
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(controlTimeout))
				line, _ := bufio.NewReader(conn).ReadString('\n')
				answer := "ok"
				if err := f.handleControl(strings.Fields(line)); err != nil {
					answer = err.Error()
				}
				fmt.Fprintln(conn, answer)
			})
		}
	})
	return func() { _ = ln.Close(); wg.Wait() }, nil
}

// handleControl executes one control request.
func (f *fleet) handleControl(words []string) error {
	if len(words) < 2 {
		return errors.New("malformed request: expected an action and a node")
	}
	f.mu.Lock()
	i := slices.IndexFunc(f.nodes, func(n *devNode) bool { return n.id == words[1] })
	if i < 0 {
		f.mu.Unlock()
		return fmt.Errorf("unknown node %q: use n1 to n%d", words[1], connect.DevNodes)
	}
	n := f.nodes[i]
	running := f.running[n]
	if words[0] == "start" {
		exiting := running && n.stopRequested
		ended := n.ended
		f.mu.Unlock()
		if exiting { // just stopped: wait for the old process to exit
			select {
			case <-ended:
			case <-time.After(controlTimeout - time.Second):
				return fmt.Errorf("%s is still shutting down: try again after it has exited", n.id)
			}
		}
		return f.start(n)
	}
	defer f.mu.Unlock()
	sig, known := devSignals[words[len(words)-1]]
	switch {
	case !known:
		return fmt.Errorf("malformed request %q", strings.Join(words, " "))
	case !running:
		return fmt.Errorf("%s is not running", n.id)
	}
	n.stopRequested = n.stopRequested || sig == syscall.SIGTERM || sig == syscall.SIGKILL
	return syscall.Kill(-n.cmd.Process.Pid, sig)
}
