// Package seccomptest denies system calls to test processes, as a sandbox's seccomp filter would.
package seccomptest

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// wrapperArg makes a test binary that imports this package act as the Wrapper.
const wrapperArg = "-exec-without-clock-gettime"

// Wrapper returns a command prefix that executes a program, given by its path, under DenyClocks.
func Wrapper() []string { return []string{os.Args[0], wrapperArg} }

// init runs on the main thread, so the program keeps the parent-death signal across execve.
func init() {
	if len(os.Args) < 3 || os.Args[1] != wrapperArg {
		return
	}
	err := DenyClocks()
	if err == nil {
		err = syscall.Exec(os.Args[2], os.Args[2:], os.Environ())
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// DenyClocks makes the clock_gettime syscall fail with EPERM in all threads of this process and
// in its future children. It cannot be undone. CLOCK_REALTIME and CLOCK_MONOTONIC stay allowed,
// because the Go runtime needs the syscall for them on machines whose clock source has no vDSO.
func DenyClocks() error {
	if err := deny(unix.SYS_CLOCK_GETTIME, over, unix.CLOCK_MONOTONIC); err != nil {
		return err
	}
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, new(unix.Timespec)); err != unix.EPERM {
		return fmt.Errorf("seccomp filter has no effect: clock_gettime returned %v", err)
	}
	return nil
}

// DenySubreaper is like DenyClocks, for the prctl that makes a process a child subreaper.
func DenySubreaper() error { return deny(unix.SYS_PRCTL, equal, unix.PR_SET_CHILD_SUBREAPER) }

const (
	equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	over  = unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K
)

// deny makes a system call fail if its first argument is equal to value, or over it.
func deny(call uint32, comparison uint16, value uint32) error {
	const (
		load, ret = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_RET | unix.BPF_K
		nr, arg0  = 0, 16 // offsets in struct seccomp_data, little-endian
	)
	filter := []unix.SockFilter{
		{Code: load, K: nr},
		{Code: equal, K: call, Jf: 3},
		{Code: load, K: arg0},
		{Code: comparison, K: value, Jf: 1},
		{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: ret, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread() // no_new_privs is per thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("install seccomp filter: %w", errno)
	}
	return nil
}
