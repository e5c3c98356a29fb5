package client

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

// enclosedClient returns a client under a wrapper that holds "k" with token 7 and owner 9.
func enclosedClient(t *testing.T) (*Client, *peer) {
	t.Setenv(envEnclosing, "key=k&owner=9&token=7")
	return newNetwork(t, "a:1").open()
}

func TestSubmitUnderItsOwnWrapperIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := enclosedClient(t)
		ticket := cl.Submit("k")
		page, _ := wire.AppendPage(nil, []wire.Holder{{Token: 7, Owner: 9, Limit: 1}})
		p.reply(wire.Reply{Op: wire.OpPage, Owner: p.expect(wire.OpHolders).Owner, HoldersVersion: 1, Holders: 1, Text: page})

		_, err := ticket.Result()
		wantErr(t, err, ErrRefused, errEnclosed)
		p.expectQuiet(time.Minute)
	})
}

func TestGatewayUnderAWrapperRelaysTheAcquire(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := enclosedClient(t)
		done := background(func() error {
			_, err := cl.Relay(t.Context(), relay.Request{Op: wire.OpAcquire, Key: "k", Lease: time.Minute})
			return err
		})
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: p.expect(wire.OpAcquire).Owner})
		wantErr(t, <-done, ErrTimeout)
	})
}

func TestAcquireThatEndsDuringTheListingLeavesNothing(t *testing.T) {
	for want, end := range map[error]func(*Client, context.CancelFunc){
		context.Canceled: func(_ *Client, cancel context.CancelFunc) { cancel() },
		ErrClosed:        func(cl *Client, _ context.CancelFunc) { cl.Close() },
		ErrUnavailable:   func(*Client, context.CancelFunc) {},
	} {
		t.Run(want.Error(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				cl, p := enclosedClient(t)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				got := acquire(ctx, cl, "k")
				p.expect(wire.OpHolders)
				go p.serve(func(p *peer, req wire.Request) {
					p.alive(req)
					if req.Op == wire.OpAcquire {
						t.Error("the acquire was sent")
					}
				})

				end(cl, cancel)
				wantErr(t, (<-got).err, want)
				cl.lock()
				defer cl.unlock()
				if cl.openCalls != 0 {
					t.Errorf("%d calls are still open", cl.openCalls)
				}
			})
		})
	}
}
