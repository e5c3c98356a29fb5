package client

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/wire"
)

// The connection is cut at every byte of an acquire and of its reply. If no byte of the request was sent,
// it moves to another session. If the whole reply arrived, it is delivered. Everything in between is
// indeterminate, and nothing is sent twice.
func TestCutAtEveryByte(t *testing.T) {
	const request, reply = 1 + 1 + 1 + 8 + 1 + 1, 1 + 8 + 8 + 4 + 1
	for cut := range request + reply + 1 {
		t.Run(fmt.Sprint(cut), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open()
				got := acquire(t.Context(), cl, "k")
				sent := make([]byte, min(cut, request))
				if _, err := io.ReadFull(p.conn, sent); err != nil {
					t.Fatal(err)
				}
				if cut >= request {
					answer, err := wire.AppendReply(nil, &wire.Reply{Op: wire.OpAcquired, Owner: owner(sent), Token: 7})
					if err != nil || len(answer) != reply {
						t.Fatal(len(answer), err)
					}
					_, _ = p.conn.Write(answer[:cut-request])
				}
				_ = p.conn.Close()
				if cut == request+reply {
					if r := <-got; r.err != nil || r.lock.Token() != 7 {
						t.Errorf("the whole reply arrived, but got %v", r.err)
					}
					return
				}
				again := 0
				p = w.leader("a:1")
				go p.serve(func(p *peer, req wire.Request) {
					if p.alive(req); req.Op == wire.OpAcquire {
						again++
						p.grant(req, 8)
					}
				})
				r := <-got
				if cut > 0 {
					wantOnlyIndeterminate(t, r.err)
				} else if r.err != nil || r.lock.Token() != 8 {
					t.Errorf("nothing was sent, but got %v", r.err)
				}
				cl.Close()
				synctest.Wait()
				if again > 0 != (cut == 0) {
					t.Errorf("resent %d times", again)
				}
			})
		})
	}
}

// owner extracts the owner from an encoded acquire.
func owner(frame []byte) uint64 {
	var n uint64
	for _, b := range frame[3:11] {
		n = n<<8 | uint64(b)
	}
	return n
}
