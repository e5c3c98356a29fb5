//go:build integration

package replica

import (
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// Without throttling, one core polled the network only every 10 ms during a snapshot, and a lock took 300
// ms.
func TestSnapshotDoesNotStarveTheNetwork(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	conn, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	echo, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	var trips atomic.Int64
	go func() { _, _ = io.Copy(echo, echo) }()
	go func() {
		for b, err := []byte{0}, error(nil); err == nil; trips.Add(1) {
			_, _ = conn.Write(b)
			_, err = conn.Read(b)
		}
	}()
	const writes = 200
	if err := (ownSnapshot{busySnapshot{writes: writes}, new(Applier)}).Persist(&raft.DiscardSnapshotSink{}); err != nil {
		t.Fatal(err)
	}
	if n := trips.Load(); n < writes/4 {
		t.Errorf("%d round trips during %d writes", n, writes)
	}
}

// busySnapshot writes without ever blocking.
type busySnapshot struct {
	raft.FSMSnapshot
	writes int
}

func (s busySnapshot) Persist(sink raft.SnapshotSink) (err error) {
	for i := 0; i < s.writes && err == nil; i++ {
		_, err = sink.Write(nil)
	}
	return err
}
