package tcp

import (
	"net"
	"syscall"
	"testing"
	"time"
)

func TestDialerSetsKeepAlive(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	custom := KeepAlive
	custom.Idle = 77 * time.Second
	for want, d := range map[time.Duration]*Dialer{
		KeepAlive.Idle: NewDialer(time.Second),
		custom.Idle:    NewDialerWithKeepAlive(time.Second, custom),
	} {
		c, err := d.Dial(t.Context(), ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		raw, err := c.(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}

		var seconds int
		_ = raw.Control(func(fd uintptr) {
			seconds, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE)
		})
		if got := time.Duration(seconds) * time.Second; got != want {
			t.Errorf("TCP_KEEPIDLE is %v (error: %v), want %v", got, err, want)
		}
	}
}
