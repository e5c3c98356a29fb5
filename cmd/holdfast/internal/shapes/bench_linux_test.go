//go:build integration

package shapes

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/holdfasttest"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

var lockFlags = flag.String("lock-flags", "", `flags for every job in place of its own kill mode; " " for none`)

// A shape is a kind of job.
type shape struct {
	name   string
	shell  string // sh by default
	script string
	parts  int      // how many "began-" events show that it is running
	only   []ending // all by default
	mode   string   // the --kill-mode that the manual advises, if it is not the default

	// For real programs:
	prepare  func(*trial)      // runs before the start
	isBusy   func(*trial) bool // finds work that holds no flock
	slowness time.Duration     // how much later than a stand-in it reacts to a signal
}

func (s shape) flags() []string {
	switch {
	case *lockFlags != "":
		return strings.Fields(*lockFlags)
	case s.mode != "":
		return []string{"--kill-mode", s.mode}
	}
	return nil
}

// An ending is what happens to a running job.
type ending string

const (
	success        ending = "success"
	failure        ending = "failure"
	sigterm        ending = "SIGTERM"
	sigtermOnce    ending = "SIGTERM with --once"
	sigtermTwice   ending = "SIGTERM from timeout"
	ctrlC          ending = "Ctrl-C"
	ctrlCOnce      ending = "Ctrl-C with --once"
	lockLost       ending = "lost lock"
	masterKilled   ending = "master killed"
	holdfastKilled ending = "holdfast killed"
)

var endings = slices.Concat([]ending{success, failure, masterKilled}, stops)

func (e ending) once() bool  { return e == sigtermOnce || e == ctrlCOnce }
func (e ending) typed() bool { return e == ctrlC || e == ctrlCOnce }

// A fault is an outcome that a user would notice.
type fault string

const (
	overlap       fault = "overlap"
	lostTask      fault = "lost task"
	secondSignal  fault = "second signal"
	nextStep      fault = "next step after a stop"
	falseSuccess  fault = "false success"
	killedService fault = "killed service"
	keyStays      fault = "key stays"
)

// bench is what all trials share.
type bench struct {
	program string
	environ []string
	rivals  *client.Client
}

// runShapes runs each shape with each of its endings. The trials mostly wait, so many run at once.
func runShapes(t *testing.T, atOnce int, shapes []shape, path ...string) {
	b := newBench(t, path)
	slots := make(chan struct{}, atOnce)
	var running sync.WaitGroup
	var mu sync.Mutex
	trials, wrong := 0, 0
	counts := make(map[fault]int)

	for _, s := range shapes {
		for _, e := range endings {
			if s.only != nil && !slices.Contains(s.only, e) {
				continue
			}
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				t.Run(s.name+"/"+string(e), func(t *testing.T) {
					faults := (&trial{T: t, bench: b, shape: s, ending: e}).run()

					mu.Lock()
					defer mu.Unlock()
					trials++
					wrong += min(len(faults), 1)
					for _, f := range faults {
						counts[f]++
						t.Errorf("fault: %s", f)
					}
				})
			})
		}
	}
	running.Wait()
	t.Logf("trials: %d, with faults: %d, %v", trials, wrong, counts)
}

// newBench starts a node, and puts holdfast, the roles and the given directories on the jobs' PATH.
func newBench(t *testing.T, path []string) *bench {
	node := holdfasttest.Start(t)
	b := &bench{program: clustertest.Binary(t), rivals: node.Client(t)}

	// The interpreter's own path bypasses a slow shim, such as pyenv's.
	python, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	if err != nil {
		t.Skipf("the roles need python3: %v", err)
	}
	roles, err := os.ReadFile("testdata/roles.py")
	if err != nil {
		t.Fatal(err)
	}

	bin := t.TempDir()
	if err := os.Symlink(b.program, filepath.Join(bin, "holdfast")); err != nil {
		t.Fatal(err)
	}
	for _, role := range strings.Fields("main step endless stubborn cleanup later server pool launch service reader") {
		if err := os.WriteFile(filepath.Join(bin, role), slices.Concat([]byte("#!"), python, []byte(" -IS\n"), roles), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	b.environ = []string{
		"PATH=" + strings.Join(slices.Concat([]string{bin}, path, []string{os.Getenv("PATH")}), ":"),
		"HOME=" + t.TempDir(),
		"HOLDFAST_ENDPOINTS=" + strings.Join(node.Endpoints(), ","),
		"HOLDFAST_ADMIN_ENDPOINTS=" + node.AdminAddr(),
	}
	return b
}
