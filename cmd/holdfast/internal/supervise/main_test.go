//go:build integration && unix

package supervise

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Run reaps all children of its process, so each supervisor is a process of its own. The test binary plays that part
// and others when it is started as "BINARY ROLE ARGUMENT ARGUMENT".
var roles = map[string]func(first, second string){
	"supervisor": func(dir, script string) { supervisorRole(dir, script, os.Stdout) },
	"watchdog":   watchdogRole,
	"reporter":   reporterRole,
	"leader":     leaderRole,
}

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && roles[os.Args[1]] != nil {
		roles[os.Args[1]](os.Args[2], os.Args[3])
		os.Exit(0)
	}
	os.Setenv("GORACE", "atexit_sleep_ms=0") // saves a second per process

	// Under nohup or in a script's background job, the supervisors would otherwise inherit that these are ignored.
	signal.Notify(make(chan os.Signal, 1), unix.SIGHUP, unix.SIGINT, unix.SIGQUIT)
	os.Exit(m.Run())
}

// setup is the file "setup" in a supervisor's directory. The supervisor also reads "deadline", and writes "log" and "result".
type setup struct {
	Lease     time.Duration // a minute by default
	Remaining time.Duration // at the start; an hour by default
	KillAfter time.Duration // an hour by default
	AtMost    time.Duration
	KillMode  KillMode

	LeaveRunning bool

	Lost           bool             // before the start
	Pending        []syscall.Signal // before the start
	BlockedLog     bool
	NoChildrenFile bool
	Deny           string // a key of denials
}

// denials are the system calls that a supervisor can lose before it starts its watchdog.
var denials = map[string]func() error{}

func loadSetup(dir string) (s setup) {
	text, err := os.ReadFile(filepath.Join(dir, "setup"))
	must(err)
	must(json.Unmarshal(text, &s))
	if s.NoChildrenFile {
		childrenFile = "/proc/%d/task/%d/missing"
	}
	return s
}

// fileLock is a Lock whose deadline the test can change even while the supervisor is suspended. SIGALRM breaks it.
type fileLock struct {
	dir  string
	lost chan struct{}
}

func (l fileLock) Lost() <-chan struct{} { return l.lost }

func (l fileLock) Remaining() time.Duration {
	var deadline time.Time
	text, err := os.ReadFile(filepath.Join(l.dir, "deadline"))
	must(err)
	must(deadline.UnmarshalText(text))
	return time.Until(deadline)
}

// supervisorRole runs a script, or the file that it names.
func supervisorRole(dir, script string, out *os.File) (Result, error) {
	s := loadSetup(dir)
	if s.Deny != "" {
		must(denials[s.Deny]())
	}

	signals := make(chan os.Signal, 16)
	signal.Notify(signals, Caught()...)
	for _, sig := range s.Pending {
		signals <- sig
	}

	lock := fileLock{dir: dir, lost: make(chan struct{})}
	breaks := make(chan os.Signal, 1)
	signal.Notify(breaks, unix.SIGALRM)
	if s.Lost {
		close(lock.lost)
	} else {
		go func() {
			<-breaks
			close(lock.lost)
		}()
	}

	log, err := os.Create(filepath.Join(dir, "log"))
	must(err)
	path := "/bin/sh"
	if exists(script) {
		path = script
	}
	result, err := Run(Command{
		Path: path, Args: []string{"sh", "-c", script}, Env: os.Environ(), Stdin: os.Stdin, Out: out, Err: os.Stderr,
		Lease: s.Lease, KillAfter: s.KillAfter, AtMost: s.AtMost, KillMode: s.KillMode, LeaveRunning: s.LeaveRunning,
		Signals: signals, Watchdog: []string{os.Args[0], "watchdog", dir},
		Log: func(format string, args ...any) {
			if s.BlockedLog {
				time.Sleep(time.Hour)
			}
			fmt.Fprintf(log, format+"\n", args...)
		},
	}, lock)

	text, _ := json.Marshal(result)
	must(os.WriteFile(filepath.Join(dir, "result"), text, 0o600))
	return result, err
}

func watchdogRole(dir, socket string) {
	loadSetup(dir)
	fd, err := strconv.Atoi(socket)
	must(err)
	must(RunWatchdog(fd))
}

// endMark is a signal whose number is above those of all that holdfast sends, so it is handled after them.
const endMark = unix.SIGXCPU

// reporterRole is a program that survives signals and prints each one, as in "worker SIGTERM". It first prints its
// PID, and then starts the script, if any. SIGALRM makes it exit with 3.
func reporterRole(name, script string) {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGTERM, unix.SIGALRM, endMark)
	fmt.Println(name, os.Getpid())
	if script != "" {
		child := exec.Command("sh", "-c", script)
		child.Stdout = os.Stdout
		must(child.Start())
	}

	for sig := range signals {
		if sig == unix.SIGALRM {
			os.Exit(3)
		}
		fmt.Println(name, unix.SignalName(sig.(syscall.Signal)))
	}
}

// leaderRole runs a script in a new process group.
func leaderRole(shell, script string) {
	must(syscall.Setpgid(0, 0))
	must(syscall.Exec(shell, []string{"sh", "-c", script}, os.Environ()))
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
