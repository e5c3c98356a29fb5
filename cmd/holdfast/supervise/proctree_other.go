//go:build unix && !linux

package supervise

import (
	"slices"
	"syscall"
)

// haveProcfs is false: anyAlive cannot exclude a process.
const haveProcfs = false

// anyAlive reports whether one of the process groups contains a process.
func anyAlive(groups []int, _ int) bool { return slices.ContainsFunc(groups, groupExists) }

// describeAlive returns nil: a group's processes cannot be listed without /proc.
func describeAlive([]int, int) []string { return nil }

// awaitsReaping returns false: a zombie cannot be recognized without /proc.
func awaitsReaping(int) bool { return false }

// members returns nil: a group's processes cannot be listed without /proc.
func members([]int) []int { return nil }

// processTree returns only pid: descendants cannot be listed without /proc.
func processTree(pid int) []int { return []int{pid} }

// reapOrphans does nothing: it is needed only in Linux containers.
func reapOrphans(...int) {}

// findByMark returns nil: there is no /proc to read environments from.
func findByMark(string, func(int) bool) []int { return nil }

// threads returns nil: threads cannot be listed without /proc.
func threads(int) []int { return nil }

func signalThread(int, syscall.Signal) error { return syscall.ENOSYS }
