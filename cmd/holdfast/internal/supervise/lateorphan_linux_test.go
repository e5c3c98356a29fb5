//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func init() { roles["stepper"] = stepperRole }

// Ctrl-C ends the shell while the watchdog lists the job's processes, so the shell's child is in no list at the stop.
func TestCtrlCBindsAProcessThatItOrphansDuringAListing(t *testing.T) {
	const report = `sh -c 'echo $$; exec sleep 600'`
	for name, c := range map[string]struct{ before, after, want string }{
		"step in its own session":    {"setsid " + report + " &", "", "members 1, daemons 0"},
		"step under nohup":           {"nohup " + report + " &", "", "members 1, daemons 0"},
		"daemon from before":         {"setsid -f " + report + ";", "", "members 0, daemons 1"},
		"service that a trap starts": {"echo 0;", "sleep 0.05; setsid -f " + report, "members 0, daemons 1"},
	} {
		out, err := exec.Command(os.Args[0], "stepper", c.before, c.after).CombinedOutput()
		if err != nil || string(out) != c.want {
			t.Errorf("%s: %s, want %s: %v", name, out, c.want, err)
		}
	}
}

// stepperRole takes a job's steps by hand. Its shell runs one script before the listing of the stop, and the other just
// after it. Each script that is not empty prints a line once its process has detached itself.
func stepperRole(before, after string) {
	isSubreaper := becomeSubreaper()
	shell := exec.Command("sh", "-c", before+" read line; "+after)
	in, err := shell.StdinPipe()
	must(err)
	out, err := shell.StdoutPipe()
	must(err)
	startedAt := sinceBoot()
	must(shell.Start())
	lines := bufio.NewScanner(out)
	lines.Scan()
	time.Sleep(50 * time.Millisecond) // start times are known only to a clock tick

	first, _ := readProcess(shell.Process.Pid)
	session, _ := unix.Getsid(0)
	started := state{First: first.pid, FirstBorn: first.born, StartedAt: startedAt, LeaseEnd: never}
	j := newJob(plan{Session: session, KillAfter: time.Hour}, started, isSubreaper, sinceBoot)
	j.look()
	j.act()

	j.look()
	fmt.Fprintln(in)
	if after != "" {
		lines.Scan()
	}
	must(unix.Waitid(unix.P_PID, first.pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil))
	j.stopTyped(unix.SIGINT)
	j.act()

	j.look()
	members, daemons := j.classify()
	fmt.Printf("members %d, daemons %d", len(members), len(daemons))
	for _, p := range j.children {
		_ = unix.Kill(p.pid, unix.SIGKILL)
	}
}
