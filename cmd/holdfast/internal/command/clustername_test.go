//go:build integration

package command

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/wire"
)

// serveVersion1 starts a leader that speaks only protocol version 1. It counts the lock requests, and times out
// or rejects each of them.
func serveVersion1(t *testing.T, requests *atomic.Int64) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	replies := map[wire.Op]wire.Op{
		wire.OpHello: wire.OpHelloOK, wire.OpPing: wire.OpPong, wire.OpAcquire: wire.OpTimeout,
		wire.OpKeep: wire.OpNotHeld, wire.OpRelease: wire.OpNotHeld, wire.OpQuery: wire.OpState,
	}
	serve := func(conn net.Conn) {
		defer conn.Close()
		for r, err := wire.NewRequestReader(conn), error(nil); err == nil; {
			var req wire.Request
			err = r.Read(&req)
			reply := wire.Reply{Op: replies[req.Op], Owner: req.Owner, Version: wire.Version}
			if refusal, ok := errors.AsType[*wire.Refusal](err); ok {
				reply = wire.Reply{Op: wire.OpRefused, Code: refusal.Code}
			} else if err == nil && req.Op != wire.OpHello && req.Op != wire.OpPing {
				requests.Add(1)
			}
			frame, _ := wire.AppendReply(nil, &reply)
			_, _ = conn.Write(frame)
		}
	}
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go serve(conn)
		}
	}()
	return ln.Addr().String()
}

// Such a leader cannot tell its cluster's name, so a command that was given one must send it no request.
func TestClusterNameWithVersion1Leader(t *testing.T) {
	for name, c := range map[string]struct{ flags, variable string }{
		"variable": {variable: "prod"},
		"flag":     {flags: " --cluster-name prod"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, command := range []string{
				"lock k --wait 0s%s -- /bin/sh", "acquire k --lease 15s --wait 0s%s", "keep k 1%s", "release k 1%s", "query k%s",
				"bench --clients 1 --warmup 0s%s",
			} {
				var requests atomic.Int64
				line := fmt.Sprintf(command, c.flags)
				code, _, stderr := runAdmin(t, line, "HOLDFAST_ENDPOINTS="+serveVersion1(t, &requests), "HOLDFAST_CLUSTER_NAME="+c.variable)
				if code != exit.Refused || requests.Load() != 0 || !strings.Contains(stderr, "speaks only protocol version 1") {
					t.Errorf("%s: exit code %d after %d requests: %s", line, code, requests.Load(), stderr)
				}
			}
		})
	}
}
