package script

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// A Session is one connection to a node.
type Session struct {
	Accepted time.Time

	name     string
	tcp      *net.TCPConn
	conn     net.Conn // tcp, or TLS over it
	logf     func(format string, args ...any)
	writing  sync.Mutex
	follower bool // has answered M as a follower; guarded by Node.mu
	id       atomic.Uint32

	config                  *Config // replaces the node's; guarded by Node.mu
	subscribing, subscribed bool    // since the hello, and since the first probe; guarded by Node.mu

	ended, dropped, resetByClient atomic.Bool
}

// ClusterID returns the Config.ID that the node presented on this session.
func (s *Session) ClusterID() byte { return byte(s.id.Load()) }

// Ended reports whether either side has closed the session.
func (s *Session) Ended() bool { return s.ended.Load() }

// ResetByClient reports whether the session ended with a TCP reset from the client.
func (s *Session) ResetByClient() bool {
	s.writing.Lock() // the kernel reports a reset only once, possibly to a write that is in progress
	defer s.writing.Unlock()
	return s.resetByClient.Load()
}

// ResetByNode reports whether Reset has been called.
func (s *Session) ResetByNode() bool { return s.dropped.Load() }

// Reset closes the session with a TCP reset.
func (s *Session) Reset() {
	if !s.dropped.Swap(true) && !s.Ended() {
		s.logf("%s reset by the node", s.name)
	}
	_ = s.tcp.SetLinger(0)
	s.tcp.Close()
}

func (s *Session) closeWrite() { _ = s.tcp.CloseWrite() }

func (s *Session) noteError(err error) {
	if errors.Is(err, syscall.ECONNRESET) {
		s.resetByClient.Store(true)
	}
	if !s.dropped.Load() {
		s.logf("%s ended: %v", s.name, err)
	}
}

// Send writes the replies in one write.
func (s *Session) Send(replies ...wire.Reply) { s.Write(Encode(replies...)) }

// Write writes raw bytes in one write.
func (s *Session) Write(raw []byte) { s.write(raw, len(raw)) }

// Trickle writes raw bytes one at a time, with pauses in which the client can read them.
func (s *Session) Trickle(raw []byte) { s.write(raw, 1) }

func (s *Session) write(raw []byte, step int) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.logf("%s wrote %c % .40x", s.name, raw[0], raw[1:])
	for i := 0; i < len(raw); i += step {
		if i > 0 {
			time.Sleep(2 * time.Millisecond)
		}
		if _, err := s.conn.Write(raw[i : i+step]); err != nil {
			s.noteError(err)
			return
		}
	}
}

// Encode returns the frames of the replies. It panics if one is invalid.
func Encode(replies ...wire.Reply) (raw []byte) {
	for _, reply := range replies {
		var err error
		if raw, err = wire.AppendReply(raw, &reply); err != nil {
			panic(err)
		}
	}
	return raw
}

// A Request is a frame that a node has read.
type Request struct {
	wire.Request
	Key        string    // the frame's text: a key, label or secret
	At         time.Time // when it was read
	Redirected bool      // the node answered M because it was a follower
	Session    *Session
}

// Kind returns the request's op, except that equivalent ops are one kind: A includes X and Y, K includes L,
// R includes D and J, and Q includes F.
func (r *Request) Kind() string {
	switch r.Op {
	case wire.OpAcquireExt, wire.OpRun:
		return "A"
	case wire.OpKeepExt:
		return "K"
	case wire.OpReleaseAfter, wire.OpReport:
		return "R"
	case wire.OpFind:
		return "Q"
	}
	return string(rune(r.Op))
}

// WaitTime returns the wait of an acquire or watch, whichever op carries it.
func (r *Request) WaitTime() time.Duration { return duration(r.Wait, r.WaitMS) }

// LeaseTime returns the lease of an acquire or keep, whichever op carries it.
func (r *Request) LeaseTime() time.Duration { return duration(r.Lease, r.LeaseMS) }

func duration(seconds uint8, millis uint32) time.Duration {
	return time.Duration(seconds)*time.Second + time.Duration(millis)*time.Millisecond
}

func (r *Request) String() string {
	text := fmt.Sprintf("%c owner=%x %.40q", r.Op, r.Owner, r.Key)
	switch r.Kind() {
	case "A":
		text += fmt.Sprintf(" wait=%v lease=%v limit=%d queued_ms=%d", r.WaitTime(), r.LeaseTime(), r.Limit, r.WaitedMS)
	case "K":
		text += fmt.Sprintf(" token=%d lease=%v", r.Token, r.LeaseTime())
	case "R", "Z":
		text += fmt.Sprintf(" token=%d delay_ms=%d result=%#x", r.Token, r.DelayMS, r.Result)
	case "Q":
		text += fmt.Sprintf(" holder=%x", r.Holder)
	case "W":
		text += fmt.Sprintf(" wait=%v version=%d after=%d", r.WaitTime(), r.HoldersVersion, r.Token)
	case "H":
		text += fmt.Sprintf(" version=%d", r.Version)
	}
	if r.Op == wire.OpRun || r.Op == wire.OpSuccess {
		text += fmt.Sprintf(" period_ms=%d call_ms=%d age_ms=%d", r.PeriodMS, r.CallMS, r.AgeMS)
	}
	return text
}

// Reply sends reply with the request's owner.
func (r *Request) Reply(reply wire.Reply) {
	reply.Owner = r.Owner
	r.Session.Send(reply)
}

// Answer sends a reply that has only an owner.
func (r *Request) Answer(op wire.Op) { r.Reply(wire.Reply{Op: op}) }

// Move answers M.
func (r *Request) Move(addr string) { r.Reply(wire.Reply{Op: wire.OpMoved, Text: []byte(addr)}) }

// Refuse answers E.
func (r *Request) Refuse(code wire.Code) {
	r.Reply(wire.Reply{Op: wire.OpRefused, Code: code, Text: []byte("refused by the script")})
}

// Granted returns the A or G that grants the acquire after the given time in the queue.
func (r *Request) Granted(token uint64, waited time.Duration) wire.Reply {
	reply := wire.Reply{Op: wire.OpAcquired, Owner: r.Owner, Token: token, WaitedMS: uint32(waited.Milliseconds())}
	if r.Op != wire.OpAcquire {
		reply.Op = wire.OpGranted
	}
	return reply
}

// Grant grants the acquire with a lease that starts now.
func (r *Request) Grant(token uint64) { r.Reply(r.Granted(token, time.Since(r.At))) }

// Page answers a watch with one page of holders, out of total.
func (r *Request) Page(version uint64, total int, next uint64, tokens ...uint64) {
	var holders []wire.Holder
	for i, token := range tokens {
		holders = append(holders, wire.Holder{Token: token, Owner: token, Slot: uint32(i), Limit: 9, RemainingMS: 60_000})
	}
	text, _ := wire.AppendPage(nil, holders)
	r.Reply(wire.Reply{Op: wire.OpPage, HoldersVersion: version, Holders: uint32(total), Token: next, Text: text})
}
