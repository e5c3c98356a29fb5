//go:build integration && unix

package supervise

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// roleEnv makes the test binary act as a helper process, such as the watchdog or a supervisor.
const roleEnv = "SUPERVISE_TEST_ROLE"

// leaseEnv is the lease of the "supervisor" role, which is never renewed. The script finds the lease's
// deadline in the same variable, in Unix nanoseconds.
const leaseEnv = "SUPERVISE_TEST_LEASE"

// terminalRole is set on systems with pseudo-terminal tests.
var terminalRole func(role, script string)

// retriedEnv makes a supervisor set Command.Retried.
const retriedEnv = "SUPERVISE_TEST_RETRIED"

// mixedEnv makes a supervisor set Command.MixedKill.
const mixedEnv = "SUPERVISE_TEST_MIXED"

// killAfterEnv overrides a supervisor's Command.KillAfter.
const killAfterEnv = "SUPERVISE_TEST_KILL_AFTER"

func roleKillAfter() time.Duration {
	killAfter, err := time.ParseDuration(os.Getenv(killAfterEnv))
	if err != nil {
		return time.Second
	}
	return killAfter
}

// The exit codes of the role "supervisor" for Result.Lost and Result.Stopped.
const (
	lostCode    = 3
	stoppedCode = 4
)

// inOwnGroup wraps a script so that it runs in its own process group, as under timeout(1).
func inOwnGroup(script string) string {
	return roleEnv + "=leaver exec " + os.Args[0] + " '" + script + "'"
}

func TestMain(m *testing.M) {
	switch os.Getenv(roleEnv) {
	case "watchdog":
		grace, err := time.ParseDuration(os.Args[len(os.Args)-1])
		if err == nil {
			err = Leash(os.Stdin, os.Stdout, grace)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	case "terminal", "pipeline", "shell terminal", "shell pipeline", "background terminal", "orphan terminal":
		terminalRole(os.Getenv(roleEnv), os.Args[len(os.Args)-1])
		os.Exit(0)
	case "leaver":
		if err := syscall.Setpgid(0, 0); err != nil {
			panic(err)
		}
		panic(syscall.Exec("/bin/sh", []string{"sh", "-c", os.Args[len(os.Args)-1]}, os.Environ()))
	case "supervisor":
		os.Setenv(roleEnv, "watchdog")
		lease, err := time.ParseDuration(os.Getenv(leaseEnv))
		if err != nil {
			lease = time.Hour
		}
		os.Setenv(leaseEnv, fmt.Sprint(time.Now().Add(lease).UnixNano()))
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, append(Caught(), syscall.SIGINT)...)
		result, err := Run(Command{
			Signals: signals,
			Retried: os.Getenv(retriedEnv) != "", MixedKill: os.Getenv(mixedEnv) != "",
			Path: "/bin/sh", Args: []string{"sh", "-c", os.Args[len(os.Args)-1]}, Env: os.Environ(),
			Stdin: os.Stdin, Out: os.Stdout, Err: os.Stderr, Lease: min(lease, time.Minute), KillAfter: roleKillAfter(),
			Leash: []string{os.Args[0]}, Log: func(string, ...any) {},
		}, newFakeLock(lease))
		if err != nil {
			panic(err)
		}
		if result.Lost {
			os.Exit(lostCode)
		}
		if result.Stopped {
			os.Exit(stoppedCode)
		}
		os.Exit(0)
	}
	os.Setenv("GORACE", "atexit_sleep_ms=0") // saves a second per helper process
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("os/signal.loop"), goleak.IgnoreTopFunction("os/signal.signal_recv"))
}
