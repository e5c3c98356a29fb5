package command

import (
	"log/slog"

	"golang.org/x/sys/unix"
)

// reservedFiles is the number of file descriptors reserved for the admin port, the log and snapshots,
// in addition to client and peer connections. They must never run out: a node that cannot open its next
// log segment exits.
const reservedFiles = 512

// openFileLimit returns RLIMIT_NOFILE. The Go runtime has already raised it as far as allowed.
func openFileLimit() uint64 {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return unix.RLIM_INFINITY
	}
	return uint64(limit.Cur)
}

// capSessions lowers --max-sessions if that many clients would use up the file descriptors that the
// node itself needs.
func (c *serveConfig) capSessions(limit uint64, log *slog.Logger) {
	reserved := uint64(reservedFiles + c.node.MaxPeerConns)
	available := max(limit-min(reserved, limit), limit/4)
	if uint64(c.frontend.MaxSessions) > available {
		log.Info("lowered --max-sessions to fit the open file limit (ulimit -n, LimitNOFILE)",
			"files", limit, "max_sessions", c.frontend.MaxSessions, "used", available)
		c.frontend.MaxSessions = int(available)
	}
}
