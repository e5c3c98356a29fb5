//go:build linux

package conformance

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// manyKeysLease has a client renew each key every renewalRound.
const (
	manyKeysLease = 15 * time.Second
	renewalRound  = manyKeysLease / 3
)

// BenchmarkManyKeys reports the CPU time that a client's process spends on one lock with many keys: to acquire it, to
// renew each key once, to release it, and to lose all keys to a break and clean up. Run it with -benchtime 1x.
func BenchmarkManyKeys(b *testing.B) {
	for _, client := range jobClients(b) {
		sizes := []int{200, 2000}
		switch client.name {
		case "gateway": // Redis has no lock with several keys
			continue
		case "lock": // more would not fit in the command's environment
			sizes = []int{100, 1000}
		}

		for _, size := range sizes {
			b.Run(fmt.Sprintf("%s/keys=%d", client.name, size), func(b *testing.B) {
				cluster := clustertest.Start(b, 1)
				var keys []string
				for i := range size {
					keys = append(keys, fmt.Sprintf("many/%04d", i))
				}

				for b.Loop() {
					if client.name == "lock" {
						measureLockCommand(b, cluster, keys)
					} else {
						measureLibrary(b, cluster, client.adapter, keys)
					}
				}
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func measureLibrary(b *testing.B, cluster *clustertest.Cluster, adapterLine string, keys []string) {
	p := startMeasured(b, adapterLine)
	p.call(command{Op: "open", Endpoints: []string{cluster.Endpoints()}})
	acquire := command{Op: "acquire_all", Keys: keys, WaitMS: 300_000, LeaseMS: int(manyKeysLease.Milliseconds())}
	release := func(id int) adapter.Reply { return p.call(command{Op: "release", Target: id}) }

	// The first lock connects, and loads the code.
	first := acquire
	first.Keys = keys[:2]
	release(p.call(first).ID)

	var held adapter.Reply
	p.measure("acquire", func() { held = p.call(acquire) })
	p.measure("renew", func() { time.Sleep(renewalRound) })
	p.measure("release", func() {
		if r := release(held.ID); held.Error != "" || r.Error != "" {
			b.Fatalf("acquire: %.200q; release: %.200q", held.Message, r.Message)
		}
	})

	held = p.call(acquire)
	p.measure("lose", func() {
		breakManyKeys(b, cluster)
		time.Sleep(renewalRound)
		if r := release(held.ID); r.Error != "not_held" {
			b.Fatalf("the release of a broken lock returned %q", r.Error)
		}
	})
}

// measureLockCommand counts the start of the process as a part of the acquire, and its exit as a part of the release.
func measureLockCommand(b *testing.B, cluster *clustertest.Cluster, keys []string) {
	options := quote(clustertest.Binary(b), "lock", "--endpoints", cluster.Endpoints(), "--wait=5m", "--lease", manyKeysLease.String())
	line := "exec " + options + " " + quote(keys...) + " -- sh -c 'echo; read -r line'"

	p := startMeasured(b, line)
	p.readLine()
	p.report("acquire", p.cpuTime())
	p.measure("renew", func() { time.Sleep(renewalRound) })
	p.measure("release", func() {
		fmt.Fprintln(p.stdin)
		p.awaitExit()
	})

	p = startMeasured(b, line)
	p.readLine()
	p.measure("lose", func() {
		breakManyKeys(b, cluster)
		p.awaitExit()
	})
}

func breakManyKeys(b *testing.B, cluster *clustertest.Cluster) {
	if code := cluster.CLI("break", "--prefix", "many/", "--now", "--yes").Wait(time.Minute); code != 0 {
		b.Fatalf("break exited with %d", code)
	}
}

// A measured is a process whose CPU time a benchmark reports.
type measured struct {
	b      *testing.B
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout *bufio.Reader
	lastID int
}

func startMeasured(b *testing.B, line string) *measured {
	cmd := shell(line)
	stderr := new(clustertest.Log)
	cmd.Stderr = stderr
	stdin, _ := cmd.StdinPipe() // after an error, Start fails too
	stdout, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}

	b.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		if b.Failed() {
			b.Logf("stderr: %.1000s", stderr)
		}
	})
	return &measured{b: b, cmd: cmd, stdin: stdin, stdout: bufio.NewReader(stdout)}
}

func (p *measured) readLine() []byte {
	line, err := p.stdout.ReadBytes('\n')
	if err != nil {
		p.b.Fatalf("read the client's output: %v", err)
	}
	return line
}

// call sends a command to an adapter, and returns its reply.
func (p *measured) call(cmd command) adapter.Reply {
	p.lastID++
	cmd.ID = p.lastID
	_ = json.NewEncoder(p.stdin).Encode(cmd) // readLine reports an adapter that has exited

	for {
		var r adapter.Reply
		if err := json.Unmarshal(p.readLine(), &r); err != nil {
			p.b.Fatal(err)
		}
		if r.ID == cmd.ID {
			return r
		}
	}
}

// awaitExit leaves the process a zombie, whose CPU time can still be read.
func (p *measured) awaitExit() {
	if err := unix.Waitid(unix.P_PID, p.cmd.Process.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		p.b.Fatal(err)
	}
}

// cpuTime reads the CPU clock of the process, which includes threads that have ended.
func (p *measured) cpuTime() time.Duration {
	clock := int32(^p.cmd.Process.Pid<<3 | 2) // what clock_getcpuclockid returns on Linux
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		p.b.Fatal(err)
	}
	return time.Duration(t.Nano())
}

func (p *measured) measure(step string, f func()) {
	before := p.cpuTime()
	f()
	p.report(step, p.cpuTime()-before)
}

func (p *measured) report(step string, cpu time.Duration) {
	p.b.ReportMetric(cpu.Seconds()*1000, step+"-cpu-ms")
}
