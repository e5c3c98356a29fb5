package cluster

import "golang.org/x/sys/unix"

// yieldCore lets other threads go first that wait for this one's core. Go's runtime is not told, or it
// would wake one more.
func yieldCore() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }
