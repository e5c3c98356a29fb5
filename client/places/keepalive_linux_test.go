package places

import (
	"net"
	"syscall"
	"testing"
	"time"
)

func TestNewUsesKeepAlive(t *testing.T) {
	defer func(k net.KeepAliveConfig) { KeepAlive = k }(KeepAlive)
	KeepAlive.Idle = 77 * time.Second
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c, err := New(time.Second).Dial(t.Context(), ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var idle int
	_ = raw.Control(func(fd uintptr) {
		idle, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE)
	})
	if idle != 77 {
		t.Errorf("TCP_KEEPIDLE is %d (error: %v), want 77", idle, err)
	}
}
