package frontend

import (
	"fmt"
	"net"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// BenchmarkWaitingRuns queues the callers of one job behind its run, and ends that with a success.
func BenchmarkWaitingRuns(b *testing.B) {
	for _, waiters := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(waiters), func(b *testing.B) {
			conn := newLeaderConn(b)
			replies := wire.NewReplyReader2(conn)
			exchange(b, conn, replies, []wire.Request{{Op: wire.OpHello, Version: wire.Version2}}, 1)

			for round := 0; b.Loop(); round++ {
				key := fmt.Append(nil, "job", round)
				requests := make([]wire.Request, waiters+1)
				for i := range requests {
					requests[i] = runRequest(uint64(i+1), 0)
					requests[i].Text = key
				}

				success := successReport(0, exchange(b, conn, replies, requests[:1], 1).Token, 0)
				success.Text = key
				last := exchange(b, conn, replies, append(requests[1:], success), waiters+1)
				if last.Op != wire.OpDone {
					b.Fatalf("got %+v", last)
				}
			}
		})
	}
}

// exchange sends the requests, reads n replies, and returns the last.
func exchange(b *testing.B, conn net.Conn, replies *wire.ReplyReader, requests []wire.Request, n int) (last wire.Reply) {
	var frames []byte
	for i := range requests {
		frames, _ = wire.AppendRequest(frames, &requests[i])
	}
	go func() { _, _ = conn.Write(frames) }()

	for range n {
		if err := replies.Read(&last); err != nil {
			b.Fatal(err)
		}
	}
	return last
}
