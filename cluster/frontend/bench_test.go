package frontend

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/wire"
)

// instantLog applies entries at once and keeps nothing.
type instantLog struct {
	mu    sync.Mutex
	table *fsm.Table
	index uint64
}

func (l *instantLog) Propose(data []byte, done func(fsm.Result, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index++
	res := l.table.Apply(l.index, data)
	go done(res, res.Err)
}

func (*instantLog) LeaderClientAddr() string { return "" }
func (*instantLog) Resign(string)            {}

// roundLocks is how many locks one session takes at once in a round, and then gives back.
const roundLocks = 256

// newRound returns the way of those requests through session, sequencer and lock table, without sockets
// and disks. Rounds take turns with so many sets of keys.
func newRound(b testing.TB, sets int) func() {
	table := seeded.NewTable()
	log := &instantLog{table: table, index: 1}
	takeover, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1", TokenFloor: 1000}}}})
	if err != nil {
		b.Fatal(err)
	}
	res := table.Apply(1, takeover)
	srv := New(DefaultConfig(), table, log)
	b.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = srv.Shutdown(ctx)
	})
	srv.Lead(1, res.Clock)
	conn, server := net.Pipe()
	b.Cleanup(func() { _ = conn.Close() })
	srv.admit(server)

	return rounds(b, conn, sets)
}

// rounds is the client's side of that. It allocates nothing for a request.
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

// BenchmarkSequencer does it with keys that come again at once, and with more than the sequencer remembers.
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

// TestAllocations: entries cost some, but a request for a key that was asked for lately costs none. One for each
// acquire or each release would make more than one for each lock.
func TestAllocations(t *testing.T) {
	if n := testing.AllocsPerRun(20, newRound(t, 1)) / roundLocks; n > 0.8 {
		t.Errorf("%.2f objects for each lock and unlock", n)
	}
}
