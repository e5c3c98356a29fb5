package servecmd

import (
	"cmp"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/memlimit"
	"github.com/holdfast-lock/holdfast/internal/bytesize"
)

const (
	// runtimePercent of what the kernel allows goes to the Go runtime. The rest is for the binary and the
	// kernel's own buffers.
	runtimePercent = 88
	// budgetPercent of the runtime's limit is the default budget. A node can hold the table twice, while it
	// writes or installs a snapshot. The rest is for connections, buffers and garbage.
	budgetPercent = 30
)

// memoryLimit returns the limit for the Go runtime, or 0 if none is known. goLimit is that of GOMEMLIMIT.
func memoryLimit(goLimit int64, available int, source string) (int, string) {
	if limit := available / 100 * runtimePercent; limit > 0 && (goLimit == math.MaxInt64 || goLimit > int64(available)) {
		return limit, source
	}
	if goLimit >= math.MaxInt {
		return 0, ""
	}
	return int(goLimit), "GOMEMLIMIT"
}

// DefaultMemoryBudget returns --memory-budget for a node with the given GOMEMLIMIT and available memory. In both
// arguments and in the result, 0 means none.
func DefaultMemoryBudget(goLimit, available int) int {
	limit, _ := memoryLimit(cmp.Or(int64(goLimit), math.MaxInt64), available, "")
	return limit / 100 * budgetPercent
}

// budgetMemory sets the runtime's memory limit, and derives --memory-budget from it unless that is set.
func (c *serveConfig) budgetMemory(log *slog.Logger) {
	available, source := memlimit.Of(os.DirFS("/"))
	limit, source := memoryLimit(debug.SetMemoryLimit(-1), available, source)
	if limit == 0 {
		return
	}
	debug.SetMemoryLimit(int64(limit))
	safe := max(DefaultMemoryBudget(limit, 0), 1)
	f := &c.frontend
	f.MemoryLimit = limit
	f.MemoryBudget = cmp.Or(f.MemoryBudget, safe)
	args := []any{"budget", bytesize.Format(f.MemoryBudget), "limit", bytesize.Format(limit), "from", source}
	if f.MemoryBudget > limit/2 {
		log.Warn("--memory-budget is more than half of the memory limit, so clients can get this node killed; lower it to "+bytesize.Format(safe), args...)
	} else {
		log.Info("set the memory budget", args...)
	}
}

// reservedFiles is the number of file descriptors reserved for the admin port, the log, snapshots and the
// connections that are being refused, in addition to client and peer connections. They must never run out:
// a node that cannot open its next log segment exits.
const reservedFiles = 512

// capSessions lowers --max-sessions if that many clients would use up the file descriptors that the
// node itself needs.
func (c *serveConfig) capSessions(limit uint64, log *slog.Logger) {
	reserved := uint64(reservedFiles + c.node.MaxPeerConns)
	available := max(limit-min(reserved, limit), limit/4)
	if uint64(c.frontend.MaxSessions) > available {
		log.Info("lowered --max-sessions to fit the open file limit (ulimit -n, LimitNOFILE)",
			"files", limit, "max_sessions", c.frontend.MaxSessions, "used", available)
		c.frontend.MaxSessions = int(available)
		c.frontend.OpenFileLimit = limit
	}
}
