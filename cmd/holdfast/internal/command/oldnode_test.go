//go:build integration

package command

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/wire"
)

// serveVersion1 starts a leader that speaks only protocol version 1, and counts the requests that it accepts.
func serveVersion1(t *testing.T, requests *atomic.Int64) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })

	serve := func(conn net.Conn) {
		defer conn.Close()
		err := wire.NewRequestReader(conn).Read(new(wire.Request))
		if err == nil {
			requests.Add(1)
		}
		if refusal, ok := errors.AsType[*wire.Refusal](err); ok {
			frame, _ := wire.AppendReply(nil, &wire.Reply{Op: wire.OpRefused, Code: refusal.Code})
			_, _ = conn.Write(frame)
			_, _ = io.Copy(io.Discard, conn) // a close with unread data would reset the connection
		}
	}
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go serve(conn)
		}
	}()
	return ln.Addr().String()
}

func TestCommandsRefuseANodeThatIsTooOld(t *testing.T) {
	const want = "connect: not supported by this cluster: the node is too old for this client; upgrade it to release 0.20 or later\n"
	for _, line := range []string{
		"lock k --wait 0s -- /bin/sh", "acquire k --lease 15s --wait 1m", "keep k 1", "release k 1", "query k",
		"query k --cluster-name prod", "bench --clients 1 --warmup 0s",
	} {
		var requests atomic.Int64
		code, _, stderr := runAdmin(t, line, "HOLDFAST_ENDPOINTS="+serveVersion1(t, &requests))
		if code != exit.Refused || requests.Load() != 0 || !strings.HasSuffix(stderr, want) {
			t.Errorf("%s: exit code %d after %d requests: %s", line, code, requests.Load(), stderr)
		}
	}
}
