//go:build integration

package clustertest

import (
	"fmt"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// freeOrHeld returns an error unless the key is held with this token, or is free if token is 0.
func freeOrHeld(s Reply, token uint64) error {
	if s.Token != token {
		return fmt.Errorf("the key has token %d, not %d", s.Token, token)
	}
	return nil
}

// freshKey returns a key that has not been used.
func freshKey(prefix string) string { return fmt.Sprint(prefix, "-", NewOwner()) }

func waiters(s Reply, want int) error {
	if int(s.Waiters) != want {
		return fmt.Errorf("%d waiters, want %d", s.Waiters, want)
	}
	return nil
}

// dial2 opens a version 2 session and returns it with the reply to its hello.
func (n *Node) dial2(t testing.TB) (*Conn, Reply) {
	t.Helper()
	c := mustDial(t, n.Client, n.c.clientTLS)
	c.r = wire.NewReplyReader2(c.Conn)
	return c, c.answer(wire.Request{Op: wire.OpHello, Version: wire.Version2, Text: []byte(testLabel)}, wire.OpWelcome)
}

const testLabel = "web1/test/1"

// answer is Ask for a request that must be answered with op.
func (c *Conn) answer(req wire.Request, op wire.Op) Reply {
	c.t.Helper()
	r := c.Ask(req)
	if r.Op != op {
		c.t.Fatalf("reply %v %q to request %c, want %c", r, r.Text, req.Op, op)
	}
	return r
}
