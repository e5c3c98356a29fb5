package frontend

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// untilBusy sends request(0), request(1) and so on until one is answered Busy, and returns the other replies.
func (p *peer) untilBusy(request func(i uint64) wire.Request) (sent uint64, replies []wire.Reply) {
	p.t.Helper()
	for ; sent < 1000; sent++ {
		p.send(request(sent))
		time.Sleep(10 * time.Millisecond)
		if len(p.got) == 0 {
			continue
		}
		r := <-p.got
		if r.Op == wire.OpBusy {
			return sent, replies
		}
		replies = append(replies, *r)
	}
	p.t.Fatal("no request was answered Busy")
	return 0, nil
}

func longKey(i uint64) string { return fmt.Sprintf("%0500d", i) }

// Grants, waiters and watchers each use up the budget. Renewals, releases and handoffs go on.
func TestMemoryBudget(t *testing.T) {
	const budget = 32 << 10
	for name, request := range map[string]func(i uint64) wire.Request{
		"grants":   func(i uint64) wire.Request { return acquireExt(i, longKey(i), 2, 0) },
		"waiters":  func(i uint64) wire.Request { return acquireExt(i, "k", 1, time.Hour) },
		"watchers": func(i uint64) wire.Request { return watchFor(i, longKey(i), 1, time.Hour) },
	} {
		inBubble(t, func(c *Config) { c.MemoryBudget = budget }, func(b *harness) {
			holder, waiter, hog := b.dial2(), b.dial2(), b.dial2()
			holder.send(acquire(1, "k", 0, 60))
			token := holder.next(wire.OpAcquired, 1).Token
			waiter.send(acquire(2, "k", 60, 60))
			hog.untilBusy(request)
			if used := b.srv.Stats().MemoryUsed; used > budget || used < budget*9/10 || b.srv.BusyReplies()["memory-budget"] != 1 {
				t.Errorf("%s: Busy at %d bytes: %v", name, used, b.srv.BusyReplies())
			}
			holder.send(keep(3, "k", token, 60), release(4, "k", token))
			holder.next(wire.OpKept, 3)
			holder.next(wire.OpReleased, 4)
			waiter.next(wire.OpAcquired, 2)
			hog.conn.Close()
			time.Sleep(2 * time.Minute)
			if used := b.srv.Stats().MemoryUsed; used != 0 {
				t.Errorf("%s: %d bytes are counted after all is gone", name, used)
			}
		})
	}
}

// What waiters and watchers reserve covers their heap.
func TestReservedBytesBoundTheHeap(t *testing.T) {
	const n = 3000
	liveHeap := func() int {
		var ms runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&ms)
		return int(ms.HeapAlloc)
	}
	for _, size := range []int{8, 450} {
		key := func(i int) string { return fmt.Sprintf("%0*d", size, i) }
		for name, request := range map[string]func(i int) wire.Request{
			"watchers": func(i int) wire.Request { return watchFor(uint64(i), "w"+key(i), 1, time.Hour) },
			"waiters": func(i int) wire.Request {
				r := acquireExt(uint64(i), key(i), 1, time.Hour)
				r.Value = []byte(key(i))
				return r
			},
		} {
			inBubble(t, nil, func(b *harness) {
				p := b.dial2()
				var grants, requests []wire.Request
				for i := range n {
					grants, requests = append(grants, acquire(0, key(i), 0, 60)), append(requests, request(i))
				}
				p.send(grants...)
				for range n {
					p.next(wire.OpAcquired, 0)
				}
				b.takeOver() // forgets the keys' states
				// The grants have filled the free list, by an amount that depends on how they were batched.
				b.srv.do(func() { b.srv.q.freeWaiters = nil })
				heap, counted := liveHeap(), b.srv.Stats().MemoryUsed
				p.send(requests...)
				heap, counted = liveHeap()-heap, b.srv.Stats().MemoryUsed-counted
				if heap > counted || heap < counted/3 {
					t.Errorf("%s with %d-byte keys: the heap grew by %d bytes, and the count by %d", name, size, heap, counted)
				}
				runtime.KeepAlive([]any{grants, requests})
			})
		}
	}
}

func quotaRules(quota string) string {
	return "default-quota: " + quota + `
clients:
  hog: {secrets: SECRET(hog), acquire: "*"}
  other: {secrets: SECRET(other), acquire: "*", quota: {grants: unlimited, bytes: unlimited, waiters: unlimited, lease: unlimited}}`
}

// Each quota stops its identity, on all its sessions, and no other. It holds in a new term and follows the file.
func TestQuotas(t *testing.T) {
	grants := func(i uint64) wire.Request { return acquire(i, longKey(i), 0, 255) }
	for _, c := range []struct {
		limit, quota, doubled string
		request               func(i uint64) wire.Request
		fits                  uint64
		survivesTerm          bool
	}{
		{"quota-grants", "{grants: 3}", "{grants: 6}", grants, 3, true},
		{"quota-bytes", "{bytes: 2700}", "{bytes: 4800}", grants, 3, true},
		{"quota-waiters", "{waiters: 3}", "{waiters: 6}", func(i uint64) wire.Request { return acquire(i, "k", 255, 255) }, 3, false},
		{"quota-bytes", "{bytes: 1600}", "{bytes: 3200}", func(i uint64) wire.Request { return watchFor(i, "free", 1, time.Hour) }, 3, false},
	} {
		withRules(t, quotaRules(c.quota), nil, func(b *harness, file *rulesFile) {
			next := uint64(0)
			fill := func(when string, want uint64) {
				t.Helper()
				got, _ := b.dialAs("hog").untilBusy(func(uint64) wire.Request { next++; return c.request(next) })
				if got != want {
					t.Errorf("%s, %s: %d requests fit, want %d", c.quota, when, got, want)
				}
			}
			other := b.dialAs("other")
			other.send(acquire(1, "k", 0, 255))
			other.next(wire.OpAcquired, 1)
			fill("at first", c.fits)
			fill("on another session", 0)
			for i := range uint64(10) {
				other.send(c.request(500 + i))
			}
			file.write(quotaRules(c.doubled))
			file.reloader.Look()
			fill("after a reload", c.fits)
			b.takeOver()
			if c.survivesTerm {
				fill("in a new term", 0)
			} else {
				fill("in a new term", 2*c.fits)
			}
			if busy := b.srv.BusyReplies(); busy[c.limit] != 4 || !strings.Contains(file.log.String(), "limit="+c.limit) {
				t.Errorf("%s: Busy replies %v", c.quota, busy)
			}
		})
	}
}

func TestGrantQuotaIsExact(t *testing.T) {
	withRules(t, quotaRules("{grants: 2}"), nil, func(b *harness, _ *rulesFile) {
		p := b.dialAs("hog")
		p.send(acquire(1, "a", 0, 5), acquire(2, "b", 0, 255), acquire(3, "c", 0, 255)) // in one entry
		p.next(wire.OpBusy, 3)
		p.next(wire.OpAcquired, 1)
		token := p.next(wire.OpAcquired, 2).Token
		p.send(release(4, "b", token), release(5, "b", token), acquire(6, "c", 0, 255), acquire(7, "d", 0, 255))
		p.next(wire.OpBusy, 7)
		p.next(wire.OpReleased, 4)
		p.next(wire.OpNotHeld, 5)
		p.next(wire.OpAcquired, 6)
		p.send(acquire(8, "a", 60, 255)) // takes over from its own identity when that lease expires
		p.next(wire.OpAcquired, 8)
	})
}

func TestLeaseQuota(t *testing.T) {
	withRules(t, quotaRules("{lease: 100s}"), nil, func(b *harness, file *rulesFile) {
		p := b.dialAs("hog")
		p.send(acquire(1, "k", 0, 101))
		p.wantRefused(1, wire.CodeBadLease, "1m40s, this client's quota")
		p.send(acquire(2, "k", 0, 100))
		token := p.next(wire.OpAcquired, 2).Token
		p.send(keep(3, "k", token, 101), releaseAfter(4, "k", token, 101*time.Second))
		p.wantRefused(3, wire.CodeBadLease, "quota")
		p.wantRefused(4, wire.CodeBadDelay, "quota")

		p.send(acquire(5, "k", 255, 100))
		file.write(quotaRules("{lease: 10s}"))
		file.reloader.Look()
		p.send(keep(6, "k", token, 100)) // the holder keeps its lock
		p.next(wire.OpKept, 6)
		p.send(release(7, "k", token))
		p.wantRefused(5, wire.CodeBadLease, "10s") // the waiter does not get its long lease
		p.next(wire.OpReleased, 7)
	})
}

// Short of memory, the server closes and refuses sessions of the busiest address only, until the memory is back.
func TestSessionsAreShedUnderPressure(t *testing.T) {
	const sessions, each = 1600, 100
	var srv *Server
	inBubble(t, func(c *Config) {
		c.MemoryLimit = 1550 * each
		c.liveMemory = func(bool) int { return srv.Stats().Sessions * each }
	}, func(b *harness) {
		srv = b.srv
		connect := func(host byte, n int) int {
			for range n {
				client, server := net.Pipe()
				b.t.Cleanup(func() { client.Close() })
				srv.admit(connFrom{server, host})
			}
			synctest.Wait()
			return srv.Stats().Sessions
		}
		connect(1, sessions)
		time.Sleep(time.Second)
		if hog, other := connect(1, 10), connect(2, 10); hog != sessions*3/4 || other != hog+10 {
			t.Errorf("%d sessions under pressure, and %d with another address", hog, other)
		}
		time.Sleep(time.Minute) // they have sent nothing, so they time out
		if n := connect(1, sessions); n != sessions {
			t.Errorf("%d sessions afterwards", n)
		}
	})
}

// connFrom is a connection from 10.0.0.host.
type connFrom struct {
	net.Conn
	host byte
}

func (c connFrom) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host), Port: 4000}
}

// While the sequencer is behind, each further session holds few requests in memory, and all are answered in the end.
func TestBlockedSessionsReadLittle(t *testing.T) {
	const sessions, requests = 1500, 100
	inBubble(t, nil, func(b *harness) {
		ping, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpPing})
		pong, _ := wire.AppendReply(nil, &wire.Reply{Op: wire.OpPong})
		resume := make(chan struct{})
		go b.srv.do(func() { <-resume })
		var answered sync.WaitGroup
		for range sessions {
			client, server := net.Pipe()
			defer client.Close()
			b.srv.admit(server)
			go client.Write(bytes.Repeat(ping, requests))
			answered.Go(func() {
				if _, err := io.ReadFull(client, make([]byte, requests*len(pong))); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		if held := b.srv.unhandled.Load(); held > maxUnhandled+sessions*congestedChunk {
			t.Errorf("%d requests are in memory", held)
		}
		close(resume)
		answered.Wait()
		if synctest.Wait(); b.srv.unhandled.Load() != 0 {
			t.Errorf("%d requests are still counted", b.srv.unhandled.Load())
		}
	})
}
