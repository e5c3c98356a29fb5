//go:build integration

package connect

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/wire"
)

// serveHandshakes starts a node of the named cluster. It leads, unless it is given a leader to redirect to.
func serveHandshakes(t *testing.T, cluster func() string, leader string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })

	serve := func(conn net.Conn) {
		defer conn.Close()
		name := []byte(cluster())
		requests := wire.NewRequestReader2(conn)
		var req wire.Request
		for requests.Read(&req) == nil {
			reply := wire.Reply{Op: wire.OpPong}
			if req.Op == wire.OpHello {
				reply = wire.Reply{Op: wire.OpWelcome, ClusterID: [16]byte{name[0]}, Version: wire.RevisionRuns, Text: name}
			} else if leader != "" {
				reply = wire.Reply{Op: wire.OpMoved, Text: []byte(leader)}
			} else if req.Owner == wire.ProbeOwner {
				reply = wire.Reply{Op: wire.OpLeader, Epoch: 1, Node: 1}
			}
			reply.Owner = req.Owner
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

// writeFlag is set by any write.
type writeFlag struct{ atomic.Bool }

func (f *writeFlag) Write(p []byte) (int, error) {
	f.Store(true)
	return len(p), nil
}

// The leader's address leads to another cluster until the command has said that it keeps trying.
func TestDialUntilWithStaleEndpoint(t *testing.T) {
	for name, c := range map[string]struct {
		expected string
		wait     time.Duration
		want     int
	}{
		"waits":         {"prod", time.Minute, exit.OK},
		"has no wait":   {"prod", 0, exit.Refused},
		"all are wrong": {"test", time.Minute, exit.Refused},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var notified writeFlag
			leader := serveHandshakes(t, func() string {
				if notified.Load() {
					return "prod"
				}
				return "staging"
			}, "")
			follower := serveHandshakes(t, func() string { return "prod" }, leader)

			d := NewDialer(cli.New(nil, nil, io.Discard, &notified), Credentials{}, []string{follower, leader})
			d.ClusterName = c.expected
			cl, err := d.DialUntil(t.Context(), time.Now().Add(c.wait))
			if err == nil {
				cl.Close()
			}
			if exit.Of(err).Code != c.want || notified.Load() != (c.want == exit.OK) {
				t.Errorf("%v, want exit code %d; kept trying: %v", err, c.want, notified.Load())
			}
		})
	}
}
