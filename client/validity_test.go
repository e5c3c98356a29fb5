package client

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// leaseServer is a fake server for one key, behind a network that delays and drops connections at random.
// It tracks when the current lease expires.
type leaseServer struct {
	w     *network
	rand  *rand.Rand
	wg    sync.WaitGroup
	clock func() time.Duration // true time; jumps while the client's machine is suspended
	open  atomic.Bool          // enables delays and pauses

	mu    sync.Mutex
	token uint64
	until time.Duration
}

func (v *leaseServer) draw(n int) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.rand.IntN(n)
}

func (v *leaseServer) delay() time.Duration {
	if !v.open.Load() {
		return 0
	}
	if v.draw(4) > 0 {
		return time.Duration(v.draw(20)) * time.Millisecond
	}
	return time.Duration(v.draw(2500)) * time.Millisecond
}

// protects reports whether token holds an unexpired lease.
func (v *leaseServer) protects(token uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return token == v.token && v.clock() < v.until
}

// pausingConn is the client's end of a connection in a process that pauses at random: between reading the
// clock and sending, and between receiving a reply and handling it.
type pausingConn struct {
	net.Conn
	v *leaseServer
}

func (p *pausingConn) pause() {
	if p.v.open.Load() && p.v.draw(8) == 0 {
		time.Sleep(time.Duration(p.v.draw(3000)) * time.Millisecond)
	}
}

func (p *pausingConn) Write(b []byte) (int, error) {
	p.pause()
	return p.Conn.Write(b)
}

func (p *pausingConn) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	p.pause()
	return n, err
}

// serve handles one connection. Each reply is delayed independently.
func (v *leaseServer) serve(p *peer) {
	writing := make(chan struct{}, 1) // replaces the pipe's mutex, which would stop virtual time
	for {
		req, err := p.read()
		if err != nil {
			return
		}
		if req.Op != wire.OpPing && v.draw(6) == 0 {
			_ = p.conn.Close()
			return
		}
		v.wg.Go(func() {
			read := v.clock()
			time.Sleep(v.delay()) // server-side delay before the timestamp
			rep := wire.Reply{Op: req.Op, Owner: req.Owner}
			now := v.clock()
			v.mu.Lock()
			held := v.token != 0 && now < v.until
			switch req.Op {
			case wire.OpAcquire:
				if held {
					rep.Op = wire.OpTimeout
					break
				}
				v.token++
				v.until = now + seconds(req.Lease)
				rep.Token, rep.WaitedMS = v.token, uint32((now-read)/time.Millisecond)
			case wire.OpKeep:
				if !held || req.Token != v.token {
					rep.Op = wire.OpNotHeld
					break
				}
				v.until = now + seconds(req.Lease)
			case wire.OpRelease:
				if !held || req.Token != v.token {
					rep.Op = wire.OpNotHeld
					break
				}
				v.until = now
			case wire.OpQuery:
				rep.Op = wire.OpState
			case wire.OpCancel:
				v.mu.Unlock()
				return
			}
			v.mu.Unlock()
			time.Sleep(v.delay()) // on the way back
			writing <- struct{}{}
			p.send(rep)
			<-writing
		})
	}
}

// The client never considers a lease valid after it has expired on the server, whatever the delays, drops
// and process pauses. In every other run the client's machine is also suspended: timers stop while time
// advances, and the very first check afterwards must be correct.
func TestLockNeverOutlivesServerLease(t *testing.T) {
	checks, lostOnes := 0, 0
	for seed := range uint64(600) {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t, "a:1")
			var slept atomic.Int64
			clock, suspends := testClock(), seed%2 == 1
			v := &leaseServer{w: w, rand: rand.New(rand.NewPCG(seed, 1)), clock: func() time.Duration {
				return clock() + time.Duration(slept.Load())
			}}
			ctx, cancel := context.WithCancel(context.Background())
			v.wg.Go(func() {
				for {
					select {
					case p := <-w.nodes["a:1"].accept:
						v.wg.Go(func() { v.serve(p) })
					case <-ctx.Done():
						return
					}
				}
			})
			defer v.wg.Wait()
			defer cancel()
			cl := <-w.opening(WithDialTimeout(20*time.Second), withClock(v.clock), WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := w.dial(ctx, network, addr)
				return &pausingConn{conn, v}, err
			}))
			if cl == nil {
				return
			}
			defer cl.Close()
			v.open.Store(true)
			for range 3 {
				l, err := cl.Acquire(ctx, "k", WithWait(5*time.Second), WithLease(time.Duration(1+v.draw(4))*time.Second))
				if err != nil {
					continue
				}
				for range 1000 {
					over := isLost(l)
					if suspends { // Err reads the clock, so in the other runs it would hide a late timer
						over = l.Err() != nil
					}
					if over {
						lostOnes++
						break
					}
					if checks++; !v.protects(l.Token()) {
						t.Fatalf("seed %d: client considers token %d valid for %v, server holds token %d for %v",
							seed, l.Token(), time.Until(l.Expires()), v.token, v.until-v.clock())
					}
					time.Sleep(10 * time.Millisecond)
					if suspends && v.draw(200) == 0 {
						slept.Add(int64(v.draw(5000)) * int64(time.Millisecond))
					}
				}
				_ = l.Release(ctx)
			}
		})
	}
	if checks < 1000 || lostOnes < 20 {
		t.Errorf("%d checks, %d locks lost: too few to be meaningful", checks, lostOnes)
	}
	t.Logf("%d checks, %d locks lost", checks, lostOnes)
}
