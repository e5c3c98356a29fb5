package servecmd

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// pingsPerTimeout is how often liveness is checked per watchdog timeout. systemd recommends two;
// with four, a single failed check does not restart the node.
const pingsPerTimeout = 4

// notifySystemd sends a state change to the supervising systemd, if there is one. Unlike daemon.SdNotify it
// gives up after a second, so that a stalled supervisor cannot keep a failed node from exiting.
func notifySystemd(log *slog.Logger, state string) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err == nil {
		defer conn.Close()
		_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
		_, err = conn.Write([]byte(state))
	}
	if err != nil {
		log.Warn("cannot notify systemd", "err", err)
	}
}

// maxStatus keeps a notification within the 4,096 bytes that systemd reads, at four bytes per character.
const maxStatus = 1000

// notifyStatus sets the line that "systemctl status" shows.
func notifyStatus(log *slog.Logger, text string) {
	notifySystemd(log, fmt.Sprintf("STATUS=%.*s", maxStatus, escape.Text(text)))
}

// statusInterval is how often the status line is brought up to date.
const statusInterval = 500 * time.Millisecond

// reportStatus sends the result of describe to systemd whenever it has changed. Once stop has returned, it sends
// nothing more.
func reportStatus(log *slog.Logger, describe func() string) (stop func()) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for sent := ""; ctx.Err() == nil; {
			if text := describe(); text != sent {
				notifyStatus(log, text)
				sent = text
			}
			sleep.For(ctx, statusInterval)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// describeNode returns the status line of a running node. notReady is nil if the node is ready.
func describeNode(s cluster.Status, notReady error) string {
	switch {
	case notReady != nil:
		return "not ready: " + exit.OneLine(notReady)
	case s.Role == cluster.RoleLeader:
		return fmt.Sprintf("ready: %s leads cluster %s", s.NodeID, s.ClusterName)
	}
	return fmt.Sprintf("ready: %s follows %s in cluster %s", s.NodeID, s.LeaderID, s.ClusterName)
}

// pingWatchdog sends keep-alive pings to systemd's watchdog until ctx ends, but only while live
// returns nil. It returns at once if the unit has no WatchdogSec. systemd arms the watchdog when
// it receives READY=1, so a long start-up needs no pings.
func pingWatchdog(ctx context.Context, log *slog.Logger, live func() error) {
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("cannot use the systemd watchdog; set WatchdogSec in the unit instead of WATCHDOG_USEC or WATCHDOG_PID", "err", err)
	}
	if timeout <= 0 {
		return
	}
	ticker := time.NewTicker(timeout / pingsPerTimeout)
	defer ticker.Stop()
	for {
		switch err := live(); {
		case ctx.Err() != nil:
			return
		case err != nil:
			log.Warn("not live; withholding the systemd watchdog ping", "err", err, "watchdog_timeout", timeout)
		default:
			notifySystemd(log, daemon.SdNotifyWatchdog)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
