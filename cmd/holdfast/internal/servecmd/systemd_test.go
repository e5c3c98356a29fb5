package servecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"
)

// notifySocket stands in for systemd. It returns a function that reads the next notification other than a
// status line.
func notifySocket(t *testing.T, watchdogUsec string, pid int) (next func() string) {
	t.Helper()
	read := allNotifications(t, watchdogUsec, pid)
	return func() string {
		t.Helper()
		for {
			if state := read(); !strings.HasPrefix(state, "STATUS=") {
				return state
			}
		}
	}
}

func allNotifications(t *testing.T, watchdogUsec string, pid int) (next func() string) {
	t.Helper()
	// The path is relative, because a socket's address holds only about 100 bytes, which TMPDIR alone may exceed.
	const path = "notify"
	t.Chdir(t.TempDir())
	socket, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", watchdogUsec)
	t.Setenv("WATCHDOG_PID", strconv.Itoa(pid))
	return func() string {
		t.Helper()
		_ = socket.SetReadDeadline(time.Now().Add(20 * time.Second))
		buf := make([]byte, 4096)
		n, _, err := socket.ReadFrom(buf)
		if err != nil {
			t.Fatalf("read a notification: %v", err)
		}
		return string(buf[:n])
	}
}

func TestWatchdogIsPingedOnlyWhileLive(t *testing.T) {
	next := notifySocket(t, "4000", os.Getpid())
	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, nil))
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stuck := errors.New("the main loop is stuck")
	results := []error{nil, stuck, stuck, nil}
	// Each check leaves a marker on the socket, which shows the check that a ping belongs to.
	pingWatchdog(ctx, log, func() (err error) {
		notifySystemd(log, "check")
		if len(results) == 0 {
			cancel()
			return nil
		}
		err, results = results[0], results[1:]
		return err
	})
	notifySystemd(log, "end")
	for i, want := range strings.Fields("check WATCHDOG=1 check check check WATCHDOG=1 check end") {
		if got := next(); got != want {
			t.Fatalf("notification %d is %q, want %q", i, got, want)
		}
	}
	if !strings.Contains(logged.String(), stuck.Error()) {
		t.Errorf("the log does not give the reason: %q", &logged)
	}
}

func TestWatchdogIsOffUnlessRequested(t *testing.T) {
	for name, c := range map[string]struct {
		usec  string
		pid   int
		warns bool
	}{
		"unset":           {"", os.Getpid(), false},
		"another process": {"1000", os.Getppid(), false},
		"malformed":       {"30s", os.Getpid(), true},
		"zero":            {"0", os.Getpid(), true},
	} {
		t.Run(name, func(t *testing.T) {
			notifySocket(t, c.usec, c.pid)
			var logged bytes.Buffer
			pingWatchdog(t.Context(), slog.New(slog.NewTextHandler(&logged, nil)), func() error {
				t.Fatal("liveness was checked")
				return nil
			})
			if warned := strings.Contains(logged.String(), "WatchdogSec"); warned != c.warns {
				t.Errorf("log: %q", &logged)
			}
		})
	}
}

func TestStatusIsOneShortLine(t *testing.T) {
	next := allNotifications(t, "", 0)
	notifyStatus(slog.Default(), "a\nREADY=1"+strings.Repeat("🔒", 2000))
	if got := next(); strings.Contains(got, "\n") || len(got) >= 4096 || !utf8.ValidString(got) {
		t.Errorf("systemd received %d bytes: %.40q", len(got), got)
	}
}

func TestPrioritiesAreWrittenOnlyToTheJournal(t *testing.T) {
	// The node logs a warning about the variable, and then fails because of its data directory.
	args := strings.Fields("serve --node-id n1 --data-dir /dev/null --peers n1=127.0.0.1:1 --peer-addr 127.0.0.1:1 --client-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0" +
		" --advertise-client-addr 127.0.0.1:2 --advertise-admin-addr 127.0.0.1:3")
	for name, c := range map[string]struct {
		inodeOffset    uint64
		warning, fatal string
	}{
		"journal":    {0, "<4>time=", "<3>holdfast: "},
		"redirected": {1, "time=", "holdfast: "},
	} {
		stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
		if err != nil {
			t.Fatal(err)
		}
		defer stderr.Close()
		var stat syscall.Stat_t
		if err := syscall.Stat(stderr.Name(), &stat); err != nil {
			t.Fatal(err)
		}
		environ := []string{"HOLDFAST_UNHEARD_OF=1", fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, stat.Ino+c.inodeOffset)}
		run(t.Context(), args, environ, stderr)
		written, _ := os.ReadFile(stderr.Name())
		if text := string(written); !strings.HasPrefix(text, c.warning) || !strings.Contains(text, "\n"+c.fatal+"data directory") {
			t.Errorf("%s: want lines that start with %q and %q, got:\n%s", name, c.warning, c.fatal, text)
		}
	}
}
