package frontend

import (
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/wire"
)

// A reply that a gateway's caller does not read counts against that caller's connection, so that the reply
// budget closes it and no other session.
func TestReplyBudgetShedsGatewayCallers(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		b.srv.replyBudget.limit = wire.MaxValueLen
		good := b.dial2()
		for owner := range uint64(2) {
			req := acquireExt(owner, "k", wire.Unlimited, 0)
			req.Value = []byte(strings.Repeat("v", wire.MaxValueLen))
			good.send(req)
			good.next(wire.OpGranted, owner)
		}
		caller, socket := net.Pipe()
		defer caller.Close()
		conn := b.srv.Attach(socket, refuseHello)
		var err error
		go func() {
			defer conn.Detach()
			err = conn.Call(b.t.Context(), "", "", &wire.Request{Op: wire.OpHolders, Text: []byte("k")}, func(r *wire.Reply) error {
				_, err := socket.Write(r.Text)
				return err
			})
		}()
		synctest.Wait()
		if left := b.srv.replyBudget.bytes.Load(); err != io.ErrClosedPipe || left != 0 {
			t.Errorf("the call ended with %v, and %d bytes are unread", err, left)
		}
		good.send(query(2, "k"))
		good.next(wire.OpState, 2)
	})
}
