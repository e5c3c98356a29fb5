package client

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The client may be vendored anywhere: it brings nothing but itself.
func TestDependencies(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "-f", "{{if not .Standard}}{{.ImportPath}}{{end}}", "./...").CombinedOutput()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	const module = "github.com/holdfast-lock/holdfast/"
	for _, dep := range strings.Fields(string(out)) {
		if dep != module+"client" && !strings.HasPrefix(dep, module+"client/") && dep != module+"wire" && dep != module+"wire/tcp" && !strings.HasPrefix(dep, "golang.org/x/sys/") {
			t.Errorf("the client depends on %s", dep)
		}
	}
}

func TestOwnersAreUnique(t *testing.T) {
	seen := make(map[uint64]bool)
	for range 100_000 {
		o := newOwner()
		if o == 0 || seen[o] {
			t.Fatalf("owner %d again", o)
		}
		seen[o] = true
	}
}

// again runs the given test alone in another process, under a command that starts it,
// and returns what it has said; asked reports whether this is that process.
func again(t *testing.T, test string, under ...string) (said string, asked bool, err error) {
	t.Helper()
	const env = "HOLDFAST_TEST_AGAIN"
	if os.Getenv(env) != "" {
		return "", true, nil
	}
	args := append(under, os.Args[0], "-test.run=^"+test+"$", "-test.count=1")
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env+"=1")
	out, err := cmd.CombinedOutput()
	first, _, _ := strings.Cut(string(out), "\n")
	return first, false, err
}

func TestTwoProcessesHaveOtherOwners(t *testing.T) {
	said, asked, err := again(t, "TestTwoProcessesHaveOtherOwners")
	if asked {
		fmt.Println(newOwner(), newOwner(), newOwner())
		return
	}
	other, _, _ := again(t, "TestTwoProcessesHaveOtherOwners")
	if err != nil || len(strings.Fields(said)) != 3 || said == other {
		t.Errorf("one has %q, another %q (error: %v)", said, other, err)
	}
}

// In a time namespace whose boot lies further back, as after a long suspension, only a
// clock that counts suspension shows it.
func TestClockCountsSuspension(t *testing.T) {
	const slept = 1000 * time.Hour
	said, asked, err := again(t, "TestClockCountsSuspension", "unshare", "--time", "--boottime", fmt.Sprint(int(slept.Seconds())))
	if asked {
		fmt.Println(int64(systemClock()))
		return
	}
	if err != nil {
		t.Skipf("no time namespace can be made here: %v: %s", err, said)
	}
	there, err := strconv.ParseInt(said, 10, 64)
	if d := time.Duration(there) - systemClock(); err != nil || d < slept-time.Minute || d > slept {
		t.Errorf("%v of suspension counted as %v (error: %v)", slept, d, err)
	}
}

func TestClockGoesOn(t *testing.T) {
	a := systemClock()
	if b := systemClock(); b < a || a <= 0 {
		t.Errorf("%v, then %v", a, b)
	}
}
