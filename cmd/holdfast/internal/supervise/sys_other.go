//go:build unix && !linux

package supervise

import "golang.org/x/sys/unix"

// bootClock includes suspended time on some systems only.
const bootClock = unix.CLOCK_MONOTONIC

func becomeSubreaper() bool { return false }

func signalThread(int, unix.Signal) error { return unix.ENOSYS }

func identify(string) (fileID, uint32, error) { return fileID{}, 0, unix.ENOSYS }

func socketPeer(uint64) uint64 { return 0 }
