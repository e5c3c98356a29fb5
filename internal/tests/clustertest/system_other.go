//go:build !linux

package clustertest

import (
	"errors"
	"syscall"
)

// childAttributes give a child its own process group. Without Linux's parent-death signal, the child outlives a test
// process that crashes.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}

func dropIncoming(int) error { return errors.New("drop packets: socket filters need Linux") }
