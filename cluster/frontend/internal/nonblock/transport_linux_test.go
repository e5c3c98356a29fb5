package nonblock

import (
	"crypto/tls"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	gate "github.com/holdfast-lock/holdfast/internal/handshake"
	"github.com/holdfast-lock/holdfast/internal/testutil/tlstest"
)

// The handshake gate finds the socket's methods by type assertions, which a wrapper defeats silently. It must still
// see that a client has left, and reset the connection.
func TestHandshakeGateReachesTheSocket(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()

	_ = near.SetReadDeadline(time.Unix(1, 0)) // the handshake ends after the ClientHello
	_ = tls.Client(near, &tls.Config{ServerName: "n1"}).Handshake()
	if err := near.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	for !gate.HasLeft(far) {
		time.Sleep(time.Millisecond)
	}
	if err := NewTLS(far, tlstest.Port(t).Server).Handshake(); !errors.Is(err, syscall.ECONNABORTED) {
		t.Fatalf("the handshake ended with %v, want it shed", err)
	}
	_ = near.SetReadDeadline(time.Time{})
	if n, err := near.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client read %d bytes (%v), want a reset", n, err)
	}
}
