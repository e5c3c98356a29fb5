//go:build integration

package command

import (
	"errors"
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

func TestClusterNameWithVersion1Leader(t *testing.T) {
	for name, c := range map[string]struct {
		flags, variable string
		admins          int // how many of an unrelated cluster's and the right one's admin addresses are set
		refusal         string
		warns           bool
	}{
		"confirmed":       {variable: "prod", admins: 2},
		"disproved":       {variable: "staging", admins: 2, refusal: `belong to cluster "prod", but HOLDFAST_CLUSTER_NAME is "staging"`},
		"cannot be known": {variable: "prod", admins: 1, warns: true},
		"no name":         {admins: 1},
		"flag":            {flags: " --cluster-name prod", variable: "prod", admins: 2, refusal: "speaks only protocol version 1"},
	} {
		t.Run(name, func(t *testing.T) {
			for command, want := range map[string]int{
				"lock k --wait 0s": exit.Timeout, "acquire k --lease 15s --wait 0s": exit.Timeout, "keep k 1": exit.NotHeld, "release k 1": exit.NotHeld,
				"query k": exit.NotHeld, "bench --clients 1 --warmup 0s": exit.Refused,
			} {
				if c.refusal != "" {
					want = exit.Refused
				} else if want == exit.Refused {
					continue // a run takes too long
				}
				var requests atomic.Int64
				endpoint := serveVersion1(t, &requests)
				admins := newOldNode(t, "staging", "1", "").admin
				if c.admins == 2 {
					admins += "," + newOldNode(t, "prod", "2", endpoint).admin
				}
				line := command + c.flags
				if command == "lock k --wait 0s" {
					line += " -- /bin/sh"
				}
				code, _, stderr := runAdmin(t, line, "HOLDFAST_ENDPOINTS="+endpoint, "HOLDFAST_ADMIN_ENDPOINTS="+admins, "HOLDFAST_CLUSTER_NAME="+c.variable)
				if code != want || (requests.Load() == 0) != (c.refusal != "") || !strings.Contains(stderr, c.refusal) || strings.Contains(stderr, "cannot check") != c.warns {
					t.Errorf("%s: exit code %d after %d requests, want %d: %s", line, code, requests.Load(), want, stderr)
				}
			}
		})
	}
}
