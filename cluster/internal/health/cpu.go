package health

import (
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// CPU describes the processor time of a process.
type CPU interface {
	// Used returns the user and system time so far.
	Used() time.Duration
	// Available returns how many cores the process could keep busy now.
	Available() float64
}

// Usage measures CPU use in consecutive intervals.
type Usage struct {
	cpu  CPU
	at   time.Time
	used time.Duration
}

// NewUsage begins the first interval.
func NewUsage(cpu CPU) *Usage { return &Usage{cpu, time.Now(), cpu.Used()} }

// Cores ends an interval and returns the mean number of cores in use.
func (u *Usage) Cores() float64 {
	last := *u
	*u = *NewUsage(u.cpu)
	return float64(u.used-last.used) / float64(max(u.at.Sub(last.at), 1))
}

// Process is the CPU of this process.
type Process struct{}

// Used implements CPU.
func (Process) Used() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only on invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// Available implements CPU. On Linux it considers cgroup limits and the machine's other processes.
func (Process) Available() float64 { return available(os.DirFS("/"), runtime.GOMAXPROCS(0)) }

func available(root fs.FS, threads int) float64 {
	return slices.Min(slices.Concat([]float64{float64(threads)}, machineShare(root), cgroupLimits(root)))
}

// machineShare returns the idle cores or, if that is more, the fair share of one thread. It is empty if unknown.
func machineShare(root fs.FS) []float64 {
	stat, _ := fs.ReadFile(root, "proc/stat")
	var cores, running float64
	for line := range strings.Lines(string(stat)) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case name == "procs_running": // includes this thread
			running, _ = strconv.ParseFloat(value, 64)
		case name != "cpu" && strings.HasPrefix(name, "cpu"):
			cores++
		}
	}
	if cores == 0 || running < 1 {
		return nil
	}
	return []float64{max(cores-running+1, cores/running)}
}

// cgroupLimits returns the CPU limits, in cores, of the process's cgroups and their ancestors.
func cgroupLimits(root fs.FS) (limits []float64) {
	read := func(name ...string) string {
		text, _ := fs.ReadFile(root, path.Join(name...))
		return string(text)
	}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 || (fields[1] != "" && !slices.Contains(strings.Split(fields[1], ","), "cpu")) {
			continue
		}
		for dir := path.Join("/", fields[2]); ; dir = path.Dir(dir) {
			text := read("sys/fs/cgroup", dir, "cpu.max")
			if fields[1] != "" { // version 1
				text = read("sys/fs/cgroup/cpu", dir, "cpu.cfs_quota_us") + " " + read("sys/fs/cgroup/cpu", dir, "cpu.cfs_period_us")
			}
			if words := strings.Fields(text); len(words) == 2 {
				quota, _ := strconv.ParseFloat(words[0], 64) // "max" or -1 without a limit
				period, _ := strconv.ParseFloat(words[1], 64)
				if quota > 0 && period > 0 {
					limits = append(limits, quota/period)
				}
			}
			if dir == "/" {
				break
			}
		}
	}
	return limits
}
