//go:build linux

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// quotaPeriod is the kernel's default period for a CPU quota.
const quotaPeriod = 100 * time.Millisecond

// A cpuLimit is a cgroup with a CPU quota, as a container has.
type cpuLimit struct {
	host *host
	dir  string
}

// limitCPU moves a host's adapter and its children into a new cgroup, until the test ends.
func limitCPU(h *host, millicores int) *cpuLimit {
	parent, quotaFile := "/sys/fs/cgroup", "cpu.max"
	if _, err := os.Stat("/sys/fs/cgroup/cpu/cpu.cfs_quota_us"); err == nil { // cgroup v1
		parent, quotaFile = "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"
	}
	dir, err := os.MkdirTemp(parent, "holdfast-test-")
	if err != nil {
		h.t.Skipf("NOT TESTED: a CPU limit needs root and a writable cgroup: %v", err)
	}
	l := &cpuLimit{h, dir}
	h.t.Cleanup(func() { clustertest.Eventually(h.t, l.remove) })

	quota := quotaPeriod * time.Duration(millicores) / 1000
	err = os.WriteFile(filepath.Join(dir, quotaFile), fmt.Append(nil, quota.Microseconds()), 0)
	if err != nil {
		h.t.Skipf("NOT TESTED: a CPU limit needs the cgroup controller cpu: %v", err)
	}

	processes, err := os.ReadDir("/proc")
	must(h.t, err)
	for _, entry := range processes {
		pid, _ := strconv.Atoi(entry.Name())
		if group, _ := syscall.Getpgid(pid); group == h.pid {
			writeFile(h.t, filepath.Join(dir, "cgroup.procs"), []byte(entry.Name()))
		}
	}
	h.logf("fault: the CPU limit is %dm", millicores)
	return l
}

// requireThrottled requires that the processes have used up their quota for at least d.
func (l *cpuLimit) requireThrottled(d time.Duration) {
	count := regexp.MustCompile(`nr_throttled (\d+)`).FindStringSubmatch(l.read("cpu.stat"))
	periods, _ := strconv.Atoi(count[1])
	throttled := time.Duration(periods) * quotaPeriod
	l.host.require(throttled >= d, "the fault had no effect: the job was at its CPU limit for only %v", throttled)
}

// remove kills the processes and deletes the cgroup. It fails until they have exited.
func (l *cpuLimit) remove() error {
	for field := range strings.FieldsSeq(l.read("cgroup.procs")) {
		if pid, _ := strconv.Atoi(field); pid > 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	return os.Remove(l.dir)
}

func (l *cpuLimit) read(file string) string {
	text, err := os.ReadFile(filepath.Join(l.dir, file))
	must(l.host.t, err)
	return string(text)
}
