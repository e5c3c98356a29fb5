package frontend

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/testutil/logtest"
	"github.com/holdfast-lock/holdfast/wire"
)

// roundLocks is the number of locks that one session acquires and then releases in a round.
const roundLocks = 256

// newRound returns a function that runs one round through session, sequencer and lock table, without
// sockets or disks. Successive rounds rotate through the given number of key sets.
func newRound(b testing.TB, sets int) func() { return rounds(b, newLeaderConn(b), sets) }

// newLeaderConn returns a connection to a new leader.
func newLeaderConn(b testing.TB) net.Conn {
	table := seeded.NewTable()
	log := logtest.New(table)
	takeover, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1", TokenFloor: 1000}}}})
	if err != nil {
		b.Fatal(err)
	}
	res := log.Apply(takeover)
	cfg := DefaultConfig()
	if _, virtual := b.(*testing.T); virtual {
		cfg.rawClock = nil
	}
	srv := New(cfg, table, log)
	b.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = srv.Shutdown(ctx)
	})
	srv.Lead(1, res.Clock)
	conn, server := net.Pipe()
	b.Cleanup(func() { _ = conn.Close() })
	srv.admit(server)
	return conn
}

// rounds is the client side of newRound. It allocates nothing per request.
func rounds(b testing.TB, conn net.Conn, sets int) func() {
	keys := make([][]byte, sets*roundLocks)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "key-%d", i)
	}
	replies := wire.NewReplyReader(conn)
	reqs := make([]wire.Request, roundLocks)
	var buf []byte
	exchange := func(want wire.Op) {
		buf = buf[:0]
		for i := range reqs {
			var err error
			if buf, err = wire.AppendRequest(buf, &reqs[i]); err != nil {
				b.Fatal(err)
			}
		}
		sent := make(chan error, 1)
		go func() {
			_, err := conn.Write(buf)
			sent <- err
		}()
		for range reqs {
			var r wire.Reply
			if err := replies.Read(&r); err != nil || r.Op != want {
				b.Fatalf("%c, %v; want %c", r.Op, err, want)
			}
			reqs[r.Owner].Op, reqs[r.Owner].Token = wire.OpRelease, r.Token
		}
		if err := <-sent; err != nil {
			b.Fatal(err)
		}
	}
	next := 0
	return func() {
		for i := range reqs {
			reqs[i] = wire.Request{Op: wire.OpAcquire, Owner: uint64(i), Text: keys[next], Wait: 10, Lease: 30}
			next = (next + 1) % len(keys)
		}
		exchange(wire.OpAcquired)
		exchange(wire.OpReleased)
	}
}

// BenchmarkSequencer runs rounds with keys that fit in the key cache, and with keys that do not.
func BenchmarkSequencer(b *testing.B) {
	for _, sets := range []int{1, 64} {
		b.Run(fmt.Sprint("keys=", sets*roundLocks), func(b *testing.B) {
			round := newRound(b, sets)
			b.ReportAllocs()
			for b.Loop() {
				round()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/roundLocks, "ns/lock")
		})
	}
}

// Entries allocate, but requests for cached keys do not. An allocation per acquire or per release would
// bring the average above one per lock.
func TestAllocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in real time, a stall could close the session
		if n := testing.AllocsPerRun(20, newRound(t, 1)) / roundLocks; n > 0.8 {
			t.Errorf("%.2f allocations per lock and unlock, want at most 0.8", n)
		}
	})
}
