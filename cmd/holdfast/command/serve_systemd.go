package command

import (
	"context"
	"log/slog"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// pingsPerTimeout is how often liveness is checked per watchdog timeout. systemd recommends two;
// with four, a single failed check does not restart the node.
const pingsPerTimeout = 4

// notifySystemd sends a state change to the supervising systemd, if there is one.
func notifySystemd(log *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.Warn("cannot notify systemd", "err", err)
	}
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
