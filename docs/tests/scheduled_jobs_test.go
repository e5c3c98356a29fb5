//go:build integration

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

const scheduledJobsPage = "docs/scheduled-jobs.md"

// TestPrimaryUnit runs the command of the primary's systemd unit, as TestScheduledJobs does, with a server that drains a child.
func TestPrimaryUnit(t *testing.T) {
	page := read(t, primaryPage)
	setting := func(name string) string { return strings.Join(matches("(?m)^"+name+"=(.*)$", page), "\n") }
	if setting("StartLimitIntervalSec") != "0" || setting("Restart") != "always" {
		t.Error("systemd would give up on the unit")
	}

	// The server's worker has a session of its own, as PostgreSQL's have. It dies of either signal, and otherwise
	// finishes its task once the server has been told to stop.
	const drainingServer = `#!/usr/bin/env perl
$| = 1;
pipe my $task, my $end;
$SIG{TERM} = $SIG{INT} = sub { close $end };
if (fork) { wait; exit }
$SIG{TERM} = $SIG{INT} = "DEFAULT";
require POSIX;
POSIX::setsid();
close $end;
print "elected\n";
<$task>;
print "drained\n";
`
	server := filepath.Join(t.TempDir(), "primary.sh")
	if err := os.WriteFile(server, []byte(drainingServer), 0o700); err != nil {
		t.Fatal(err)
	}
	names := strings.NewReplacer("/etc/holdfast", startSecured(t), "/app/primary.sh", server)
	start := func(command string) *clustertest.Process { // the tests may run with SIGINT ignored
		script := fmt.Sprintf("PATH=%s:$PATH; . %s; exec %s", filepath.Dir(clustertest.Binary(t)), setting("EnvironmentFile"), command)
		return clustertest.StartProcess(t, nil, "env", "-i", "--default-signal=INT", "sh", "-c", names.Replace(script))
	}
	awaitOutput := func(p func() *clustertest.Process, want string) {
		t.Helper()
		clustertest.Eventually(t, func() error {
			if got := p(); !strings.Contains(got.Out.String(), want) {
				return fmt.Errorf("want %q, got output %q and errors %q", want, got.Out, got.Err)
			}
			return nil
		})
	}
	query := func() *clustertest.Process {
		p := start("holdfast query billing/primary -o json")
		p.Wait(clustertest.Patience)
		return p
	}

	// The second signal is the one that the page gives for PostgreSQL.
	for _, sig := range []syscall.Signal{syscall.SIGTERM, unix.SignalNum(setting("KillSignal"))} {
		primary := start(setting("ExecStart"))
		awaitOutput(func() *clustertest.Process { return primary }, "elected")
		standby := start(setting("ExecStart"))
		awaitOutput(query, `"waiters": 1`)

		standby.Signal(sig)
		code := standby.Wait(clustertest.Patience)
		if !slices.Contains(strings.Fields(setting("SuccessExitStatus")), strconv.Itoa(code)) {
			t.Errorf("%v: the standby's unit fails with exit code %d", sig, code)
		}
		primary.Signal(sig)
		primary.Wait(clustertest.Patience)
		if primary.Out.String() != "elected\ndrained\n" {
			t.Fatalf("%v: got output %q and errors %q", sig, primary.Out, primary.Err)
		}
	}
}

// TestScheduledJobs runs the commands of the crontab and the systemd unit against a secured node, with no environment
// but the one that those files define. TestApplication in deploy/tests runs the CronJob.
func TestScheduledJobs(t *testing.T) {
	job := filepath.Join(t.TempDir(), "report")
	if err := os.WriteFile(job, []byte("#!/bin/sh\neval \"$JOB\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	bin := filepath.Dir(clustertest.Binary(t))
	page := read(t, scheduledJobsPage)
	find := func(pattern string) string { return strings.Join(matches("(?m)^ *"+pattern+"$", page), "\n") }
	stopped, err := strconv.Atoi(find(`SuccessExitStatus=(.*)`))
	if err != nil {
		t.Fatalf("the unit's SuccessExitStatus: %v", err)
	}
	scripts := map[string]string{
		"cron": find(`([A-Z]+=.*)`) + "\n" + find(`(?:[\d*]+ ){5}app (.*)`) +
			` && echo ping || { code=$?; echo alert; exit $code; }`,
		"systemd": fmt.Sprintf("PATH=/usr/local/bin:$PATH; . %s; exec %s",
			find(`EnvironmentFile=(.*)`), find(`ExecStart=(.*)`)),
	}
	for scheduler, script := range scripts {
		t.Run(scheduler, func(t *testing.T) {
			paths := strings.NewReplacer("/etc/holdfast", startSecured(t), "/usr/local/bin", bin, "/app/report", job)
			for _, run := range []struct {
				job    string // its parent is holdfast
				code   int
				output string
			}{
				{"echo ran; exit 3", 3, "ran\n"},
				{"echo ran; kill $PPID; exec sleep 600", stopped, "ran\n"},
				{"trap 'exit 0' TERM; echo ran; kill $PPID; while :; do sleep 0.1; done", 76, "ran\n"},
				{"echo ran", 0, "ran\n"},
				{"echo ran again", 0, ""},
			} {
				if scheduler == "cron" && run.code == 0 {
					run.output += "ping\n"
				} else if scheduler == "cron" {
					run.output += "alert\n"
				}
				p := clustertest.StartProcess(t, nil, "env", "-i", "JOB="+run.job, "sh", "-c", paths.Replace(script))
				code := p.Wait(clustertest.Patience)
				needlessMail := code == 0 && p.Err.String() != ""
				if code != run.code || p.Out.String() != run.output || needlessMail {
					t.Fatalf("%+v: got exit code %d, output %q and errors %q", run, code, p.Out, p.Err)
				}
			}
		})
	}

	t.Run("cron without credentials", func(t *testing.T) {
		script := strings.ReplaceAll(scripts["cron"], "/etc/holdfast", t.TempDir())
		out, err := exec.Command("env", "-i", "sh", "-c", script).Output()
		if err == nil || string(out) != "alert\n" {
			t.Fatalf("got output %q and result %v, want an alert", out, err)
		}
	})
}

// startSecured starts a node that requires the credentials from "holdfast setup", and returns their directory.
func startSecured(t *testing.T, flags ...string) string {
	_, dir := startSecuredCluster(t, 1, flags...)
	return dir
}

// startSecuredCluster is startSecured for any number of nodes, which also serve the HTTP API.
func startSecuredCluster(t *testing.T, size int, flags ...string) (c *clustertest.Cluster, dir string) {
	dir = filepath.Join(t.TempDir(), "prod")
	c = clustertest.New(t, size)
	c.HTTP = true
	var peers []string
	for _, n := range c.Nodes {
		first := testport.Reserve(t, 4) // "holdfast setup" wants room for the HTTP port too
		n.Client, n.Peer, n.Admin = testport.Addr(first), testport.Addr(first+1), testport.Addr(first+2)
		own := dir + "/nodes/" + n.ID + "/"
		n.Flags = append([]string{"--access-file", own + "access.yaml"}, flags...)
		for _, port := range []string{"--client", "--peer"} {
			n.Flags = append(n.Flags, port+"-tls-cert", own+"cert.pem", port+"-tls-key", own+"key.pem", port+"-tls-ca", own+"ca.pem")
		}
		peers = append(peers, n.ID+"="+n.Peer)
	}

	setup := exec.Command(clustertest.Binary(t), "setup", dir,
		"--cluster-name", c.Name, "--peers", strings.Join(peers, ","), "--clients", "billing", "--admins", "ops")
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.Start()
	clustertest.Eventually(t, func() error {
		const ping = `. "$1/clients/billing/holdfast.env" && "$0" ping`
		return exec.Command("sh", "-c", ping, clustertest.Binary(t), dir).Run()
	})
	return c, dir
}

// TestReloadUnderLock runs the page's ExecReload on a primary and its waiter, and checks what SIGHUP does to each.
func TestReloadUnderLock(t *testing.T) {
	if _, err := exec.LookPath("pkill"); err != nil {
		t.Skip(err)
	}
	c := clustertest.Start(t, 1)
	c.WaitReady()
	const server = `trap "echo reloaded" HUP; trap "exit 0" USR1; echo ready; while :; do sleep 0.05; done`
	start := func() *clustertest.Process { // the tests may run under nohup
		return clustertest.StartProcess(t, nil, "env", "--default-signal=HUP", clustertest.Binary(t),
			"lock", "primary", "--endpoints", c.Endpoints(), "--once", "1h", "--", "sh", "-c", server)
	}
	primary := start()
	await := func(output string, waiters int) {
		t.Helper()
		clustertest.Eventually(t, func() error {
			if got := int(c.Query("primary").Waiters); primary.Out.String() != output || got != waiters {
				return fmt.Errorf("%d waiters, output %q and errors %q", got, primary.Out, primary.Err)
			}
			return nil
		})
	}
	await("ready\n", 0)
	waiter := start()
	await("ready\n", 1)

	reload := matches(`(?m)^ExecReload=-(.*)$`, read(t, primaryPage))[0]
	for _, p := range []*clustertest.Process{waiter, primary} {
		script := fmt.Sprintf("MAINPID=%d; %s", p.PID(), reload)
		clustertest.StartProcess(t, nil, "sh", "-c", script).Wait(clustertest.Patience)
	}
	await("ready\nreloaded\n", 1)

	waiter.Signal(syscall.SIGHUP)
	if code := waiter.Wait(clustertest.Patience); code != 129 {
		t.Errorf("the waiter exited with %d: %s", code, waiter.Err)
	}
	primary.Signal(syscall.SIGHUP)
	await("ready\nreloaded\nreloaded\n", 0)
	primary.Signal(syscall.SIGUSR1)
	if code := primary.Wait(clustertest.Patience); code != 76 {
		t.Errorf("the primary exited with %d: %s", code, primary.Err)
	}
}
