package clustertest

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// childAttributes give a child its own process group, and kill it when the test process exits.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// dropIncoming attaches a filter to a socket that drops every incoming packet.
func dropIncoming(fd int) error {
	drop := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K} // accept 0 bytes of each packet
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &drop})
}
