package frontend

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/testutil/logtest"
	"github.com/holdfast-lock/holdfast/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// memLog is a log that records what the front end proposes, and that it resigns.
type memLog struct {
	*logtest.Log

	mu      sync.Mutex
	entries []fsm.Entry // every entry proposed, decoded
	hint    string
	resigns []string
	missed  jobindex.Missed // the answer of its index of jobs
}

func newMemLog(table *fsm.Table) *memLog { return &memLog{Log: logtest.New(table)} }

func (l *memLog) Propose(data []byte, done func(fsm.Result, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e, err := fsm.DecodeEntry(data)
	if err != nil {
		panic(err)
	}
	l.entries = append(l.entries, *e)
	l.Log.Propose(data, done)
}

func (l *memLog) LeaderClientAddr() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hint
}

func (l *memLog) MissedMarker(string, time.Duration, time.Duration) jobindex.Missed {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.missed
}

func (l *memLog) Resign(why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resigns = append(l.resigns, why)
}

// ops counts the operations of one kind ever proposed.
func (l *memLog) ops(kind fsm.Kind) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		for _, op := range e.Ops {
			if op.Kind == kind {
				n++
			}
		}
	}
	return n
}

func (l *memLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

func (l *memLog) last() fsm.Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries[len(l.entries)-1]
}

// harness is a server on a memLog inside a synctest bubble. Time is virtual, and synctest.Wait returns
// once all work is done.
type harness struct {
	t     *testing.T
	srv   *Server
	log   *memLog
	table *fsm.Table

	transport transport
}

// inBubble runs f with a server that is the leader. change, if not nil, adjusts its configuration.
func inBubble(t *testing.T, change func(*Config), f func(b *harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg := DefaultConfig()
		cfg.rawClock = nil
		if change != nil {
			change(&cfg)
		}
		if err := cfg.Validate(); err != nil {
			t.Fatal(err)
		}
		table := seeded.NewTable()
		log := newMemLog(table)
		b := &harness{t: t, srv: New(cfg, table, log), log: log, table: table}
		defer func() { // also when f fails: nothing may outlive the bubble
			log.Set(false, fsm.ErrNotExecuted)
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			if err := b.srv.Shutdown(ctx); err != nil {
				t.Errorf("shutdown: %v", err)
			}
		}()
		b.takeOver()
		f(b)
	})
}

// takeOver commits a Takeover and begins a term of leadership with it.
func (b *harness) takeOver() {
	b.t.Helper()
	data, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{
		Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1", ClientAddr: "n1:7420", TokenFloor: 1000},
	}}})
	if err != nil {
		b.t.Fatal(err)
	}
	res := b.log.Apply(data)
	if res.Err != nil {
		b.t.Fatal(res.Err)
	}
	b.srv.Lead(res.Index, res.Clock)
}

// peer is the client's side of one session.
type peer struct {
	t    *testing.T
	conn net.Conn
	srv  net.Conn         // the server's side
	got  chan *wire.Reply // of pointers, or each session would allocate megabytes
	end  chan error       // why reading ended
}

// dial opens a session whose replies are read as they come.
func (b *harness) dial() *peer {
	p := b.dialNoRead()
	go p.read()
	return p
}

// dialNoRead opens a session whose replies are not read.
func (b *harness) dialNoRead() *peer {
	client, server := net.Pipe()
	if b.transport.tlsVersion != 0 && !b.transport.blocking {
		server = &fillingConn{Conn: server} // all ciphertext takes the send queue
	}
	b.srv.admit(server)
	b.t.Cleanup(func() { client.Close() })
	conn := b.transport.connect(b.t, client)
	return &peer{t: b.t, conn: conn, srv: server, got: make(chan *wire.Reply, 1<<16), end: make(chan error, 1)}
}

func (p *peer) read() {
	r := wire.NewReplyReader2(p.conn)
	for {
		var reply wire.Reply
		if err := r.Read(&reply); err != nil {
			p.end <- err
			close(p.got)
			return
		}
		reply.Text = append([]byte(nil), reply.Text...)
		p.got <- &reply
	}
}

func (p *peer) send(reqs ...wire.Request) {
	p.t.Helper()
	var buf []byte
	for i := range reqs {
		var err error
		if buf, err = wire.AppendRequest(buf, &reqs[i]); err != nil {
			p.t.Fatal(err)
		}
	}
	if _, err := p.conn.Write(buf); err != nil {
		p.t.Fatalf("write: %v", err)
	}
	synctest.Wait()
}

// next returns the next reply, waiting in virtual time, and checks its op and
// owner.
func (p *peer) next(op wire.Op, owner uint64) wire.Reply {
	p.t.Helper()
	reply, ok := <-p.got
	if !ok {
		p.t.Fatalf("session ended (%v), want %c for %d", <-p.end, op, owner)
	}
	if reply.Op != op || reply.Owner != owner {
		p.t.Fatalf("got %c for %d (%q), want %c for %d", reply.Op, reply.Owner, reply.Text, op, owner)
	}
	return *reply
}

// wantNoReply checks that no reply has arrived.
func (p *peer) wantNoReply() {
	p.t.Helper()
	synctest.Wait()
	select {
	case r, ok := <-p.got:
		p.t.Fatalf("got %c for %d (open %v), want no reply", r.Op, r.Owner, ok)
	default:
	}
}

// wantClosed waits for the server to close the session without a further reply.
func (p *peer) wantClosed() {
	p.t.Helper()
	if r, ok := <-p.got; ok {
		p.t.Fatalf("got %c for %d, want the session closed", r.Op, r.Owner)
	}
}

func acquire(owner uint64, key string, wait, lease uint8) wire.Request {
	return wire.Request{Op: wire.OpAcquire, Owner: owner, Text: []byte(key), Wait: wait, Lease: lease}
}

func release(owner uint64, key string, token uint64) wire.Request {
	return wire.Request{Op: wire.OpRelease, Owner: owner, Text: []byte(key), Token: token}
}

func keep(owner uint64, key string, token uint64, lease uint8) wire.Request {
	return wire.Request{Op: wire.OpKeep, Owner: owner, Text: []byte(key), Token: token, Lease: lease}
}

func query(owner uint64, key string) wire.Request {
	return wire.Request{Op: wire.OpQuery, Owner: owner, Text: []byte(key)}
}

var errLeadershipLost = errors.New("leadership lost")
