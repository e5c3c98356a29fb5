//go:build linux

package conformance

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/fence"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// A language is a caller program, and the addresses of the cluster in its protocol.
type language struct{ name, caller, endpoints string }

// languages returns the callers whose toolchain is installed, starting with Go. With CI=true, all must be.
func languages(t testing.TB, cluster *clustertest.Cluster) []language {
	var httpAddrs []string
	for _, n := range cluster.Nodes {
		httpAddrs = append(httpAddrs, n.HTTP)
	}
	all := []language{
		{"go", self(t, "caller"), cluster.Endpoints()},
		{"python", "exec client/python/conformance/caller", cluster.Endpoints()},
		{"typescript", "exec client/typescript/conformance/caller", cluster.Endpoints()},
		{"java", "exec client/java/conformance/caller", cluster.Endpoints()},
		{"http", self(t, "http-caller"), strings.Join(httpAddrs, ",")},
	}
	return slices.DeleteFunc(all, func(l language) bool { return !canRun(t, l.name+" caller", l.caller) })
}

// canRun reports whether the toolchain of a caller or adapter is installed. With CI=true, it must be.
func canRun(t testing.TB, name, command string) bool {
	out, err := shell(command).CombinedOutput() // builds the program, which then exits for lack of arguments or input
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 127 {
		return true
	}
	if os.Getenv("CI") == "true" {
		t.Fatalf("the %s cannot run: %s", name, out)
	}
	fmt.Printf("NOT TESTED: the %s cannot run: %s", name, out)
	return false
}

// counterLease is the lease of the callers' locks on the counter.
const counterLease = 3 * time.Second

// A counter is a fenced resource that callers read and write in separate steps.
type counter struct {
	t       *testing.T
	mu      sync.Mutex
	fence   fence.Checker
	value   int
	updates map[string]int // acknowledged writes, by language
	stale   int
}

// serve answers one caller until its output ends. Once stopping is set, it ends the caller's input instead of
// replying. Ending it at any other moment would make the caller release its lock with a request still on its way.
func (c *counter) serve(name string, requests io.Reader, replies io.WriteCloser, stopping *atomic.Bool) {
	var notBefore time.Time // the caller's current lock was requested after this
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		var op string
		var token uint64
		var value int
		if n, _ := fmt.Sscan(lines.Text(), &op, &token, &value); (op != "read" || n != 2) && (op != "write" || n != 3) {
			c.t.Errorf("the %s caller printed %q", name, lines.Text())
			return
		}
		if op == "write" {
			time.Sleep(2 * time.Millisecond) // lets a second holder, if there is one, read the same value
		}
		reply := c.access(name, op, token, value)
		if age := time.Since(notBefore); reply == "stale" && age < counterLease-10*time.Millisecond && !c.t.Failed() {
			c.t.Errorf("token %d of the %s caller was superseded within %v, before its lease could expire", token, name, age)
		}
		if op == "write" || reply == "stale" {
			notBefore = time.Now()
		}
		if stopping.Load() {
			replies.Close()
			_, _ = io.Copy(io.Discard, requests)
			return
		}
		fmt.Fprintln(replies, reply)
	}
}

func (c *counter) access(name, op string, token uint64, value int) (reply string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.fence.Do(token, func() error {
		if reply = strconv.Itoa(c.value); op == "write" {
			reply, c.value = "ok", value
			c.updates[name]++
		}
		return nil
	})
	if err != nil {
		c.stale++
		return "stale"
	}
	return reply
}

// awaitProgress waits until every language has made ten more updates.
func (c *counter) awaitProgress(all []language) {
	c.mu.Lock()
	before := maps.Clone(c.updates)
	c.mu.Unlock()
	clustertest.Within(c.t, time.Minute, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, l := range all {
			if c.updates[l.name] < before[l.name]+10 {
				return fmt.Errorf("the %s callers make no progress: updates went from %v to %v", l.name, before, c.updates)
			}
		}
		return nil
	})
}

// start runs a caller. stop closes its input and waits for it to exit.
func (c *counter) start(l language) (stop func()) {
	cmd := shell(l.caller + " count " + l.endpoints + " counter")
	log := new(clustertest.Log)
	cmd.Stderr = log
	stdin, err1 := cmd.StdinPipe()
	stdout, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		c.t.Fatal(err)
	}
	kill := func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	var served sync.WaitGroup
	var stopping atomic.Bool
	served.Go(func() { c.serve(l.name, stdout, stdin, &stopping) })
	stop = sync.OnceFunc(func() {
		stopping.Store(true)
		defer time.AfterFunc(clustertest.Patience, kill).Stop()
		served.Wait()
		if err := cmd.Wait(); err != nil || c.t.Failed() {
			c.t.Errorf("the %s caller ended with %v:\n%s", l.name, cmd.ProcessState, log)
		}
	})
	c.t.Cleanup(stop)
	return stop
}

// TestFencedCounter has two callers of each language increment one counter while leaders are killed.
func TestFencedCounter(t *testing.T) {
	ownTest(t)
	t.Parallel()
	cluster := clustertest.StartHTTP(t, 3)
	all := languages(t, cluster)
	c := &counter{t: t, updates: map[string]int{}}
	var stops []func()
	for _, l := range slices.Concat(all, all) {
		stops = append(stops, c.start(l))
	}
	const kills = 5
	c.awaitProgress(all)
	for range kills {
		leader := cluster.WaitLeader()
		leader.Kill()
		cluster.WaitLeader()
		c.awaitProgress(all)
		leader.Start()
		cluster.WaitReady()
	}
	for _, stop := range stops {
		stop()
	}
	total := 0
	for _, n := range c.updates {
		total += n
	}
	if c.value != total {
		t.Errorf("the counter is %d after %d acknowledged increments", c.value, total)
	}
	t.Logf("counter %d after %d leader kills: %v, and %d stale accesses rejected", c.value, kills, c.updates, c.stale)
}

// BenchmarkClients reports each language's lock+unlock pairs per second on one cluster, and their ratio
// to the Go client's. The languages take turns, and each figure is the median of the rounds, whose number
// is -benchtime, such as 5x.
func BenchmarkClients(b *testing.B) {
	cluster := clustertest.StartHTTP(b, 3)
	all := languages(b, cluster)
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			rates, ratios := make([][]float64, len(all)), make([][]float64, len(all))
			for round := 0; b.Loop(); round++ {
				for i, l := range all {
					rates[i] = append(rates[i], l.rate(b, callers))
					ratios[i] = append(ratios[i], rates[i][round]/rates[0][round])
				}
			}
			b.ReportMetric(0, "ns/op")
			for i, l := range all {
				b.ReportMetric(median(rates[i]), l.name+"-pairs/s")
				if i > 0 {
					b.ReportMetric(median(ratios[i]), l.name+"/go")
				}
			}
		})
	}
}

func (l language) rate(b *testing.B, callers int, form ...string) float64 {
	cmd := shell(fmt.Sprintf("%s bench %s %d 2 %s", l.caller, l.endpoints, callers, quote(form...)))
	cmd.Stderr = os.Stderr
	out, err1 := cmd.Output()
	rate, err2 := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	if err := errors.Join(err1, err2); err != nil {
		b.Fatalf("the %s caller: %v", l.name, err)
	}
	return rate
}

func median(values []float64) float64 {
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}
