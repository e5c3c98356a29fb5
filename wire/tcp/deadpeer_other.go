//go:build !linux

package tcp

import "syscall"

// SetUserTimeout does nothing, because TCP_USER_TIMEOUT is specific to Linux. A connection with data in
// flight is closed when the operating system stops retransmitting.
func SetUserTimeout(_, _ string, _ syscall.RawConn) error { return nil }
