package client

import (
	"cmp"
	"errors"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// peer is the server's side of one connection, controlled by the test.
type peer struct {
	t        *testing.T
	conn     net.Conn
	addr     string
	requests *wire.RequestReader
	node     node     // as it was when the connection was made
	extended sync.Map // owners of the extended acquires that read has presented as plain ones
	exact    bool     // read returns version 2 requests as they are
}

// read returns the next request, its text copied. It answers a version 2 hello itself. Unless p.exact is set,
// it presents an extended acquire or a find as its version 1 counterpart, so that one script serves both.
func (p *peer) read() (wire.Request, error) {
	var req wire.Request
	err := p.requests.Read(&req)
	req.Text, req.Value = append([]byte(nil), req.Text...), append([]byte(nil), req.Value...)
	if r, ok := errors.AsType[*wire.Refusal](err); ok {
		p.send(wire.Reply{Op: wire.OpRefused, Code: r.Code, Text: []byte(r.Reason)})
		_ = p.conn.Close()
	}
	switch {
	case req.Op == wire.OpHello && req.Version == wire.Version2:
		p.send(wire.Reply{Op: wire.OpWelcome, Owner: req.Owner, ClusterID: p.node.identity.id, Version: cmp.Or(p.node.revision, wire.RevisionRuns), Text: []byte(p.node.identity.name)})
		return p.read()
	case p.exact:
	case req.Op == wire.OpAcquireExt:
		p.extended.Store(req.Owner, true)
		req.Op, req.Wait, req.Lease = wire.OpAcquire, uint8(wholeSeconds(milliseconds(req.WaitMS))), uint8(req.LeaseMS/1000)
	case req.Op == wire.OpFind:
		req.Op = wire.OpQuery
	}
	return req, err
}

// send writes a reply, ignoring a closed connection.
func (p *peer) send(r wire.Reply) {
	buf, _ := p.encode(r)
	_, _ = p.conn.Write(buf)
}

// encode returns the frame for r. It turns the pong to a probe into the answer of a leader. All such leaders have the
// same epoch, so none is evidence against another.
func (p *peer) encode(r wire.Reply) ([]byte, error) {
	if r.Op == wire.OpPong && isProbe(r.Owner) && !p.node.pongsProbes {
		r = wire.Reply{Op: wire.OpLeader, Owner: r.Owner, Epoch: 1, Node: p.node.process}
	}
	if _, ok := p.extended.Load(r.Owner); ok && r.Op == wire.OpAcquired {
		r.Op = wire.OpGranted
	}
	return wire.AppendReply(nil, &r)
}

func isProbe(owner uint64) bool { return owner&^probeEpochMask == wire.ProbeOwner }

// readSkippingPings is like read, but answers the client's health-check pings instead of returning them.
func (p *peer) readSkippingPings() (wire.Request, error) {
	for {
		req, err := p.read()
		if err != nil || req.Op != wire.OpPing {
			return req, err
		}
		p.pong(req)
	}
}

// pong answers a ping, ignoring a closed connection.
func (p *peer) pong(ping wire.Request) { p.send(wire.Reply{Op: wire.OpPong, Owner: ping.Owner}) }

// alive answers pings and queries. It reports every key as free.
func (p *peer) alive(req wire.Request) {
	switch req.Op {
	case wire.OpPing:
		p.pong(req)
	case wire.OpQuery, wire.OpFind:
		p.send(wire.Reply{Op: wire.OpState, Owner: req.Owner})
	}
}

func (p *peer) expect(op wire.Op) wire.Request {
	p.t.Helper()
	_ = p.conn.SetReadDeadline(time.Now().Add(5 * time.Minute))
	read := p.readSkippingPings
	if op == wire.OpPing {
		read = p.read
	}
	req, err := read()
	if err != nil {
		p.t.Fatalf("waiting for %q: %v", byte(op), err)
	}
	if req.Op != op {
		p.t.Fatalf("got %q %q, want %q", byte(req.Op), req.Text, byte(op))
	}
	return req
}

// expectQuiet fails the test if anything but a ping arrives within d.
func (p *peer) expectQuiet(d time.Duration) {
	p.t.Helper()
	_ = p.conn.SetReadDeadline(time.Now().Add(d))
	req, err := p.readSkippingPings()
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatalf("got %q %q, %v; want no request", byte(req.Op), req.Text, err)
	}
}

// expectClosed waits for the client to close the connection without sending anything.
func (p *peer) expectClosed() {
	p.t.Helper()
	_ = p.conn.SetReadDeadline(time.Now().Add(10 * time.Minute))
	if req, err := p.readSkippingPings(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatalf("got %q %q, %v; want the end of the session", byte(req.Op), req.Text, err)
	}
}

func (p *peer) reply(r wire.Reply) {
	p.t.Helper()
	buf, err := p.encode(r)
	if err != nil {
		p.t.Fatal(err)
	}
	if _, err := p.conn.Write(buf); err != nil {
		p.t.Fatalf("reply %q: %v", byte(r.Op), err)
	}
}

func (p *peer) grant(a wire.Request, token uint64) {
	p.t.Helper()
	p.reply(wire.Reply{Op: wire.OpAcquired, Owner: a.Owner, Token: token})
}

func (p *peer) moved(owner uint64, to string) {
	p.t.Helper()
	p.reply(wire.Reply{Op: wire.OpMoved, Owner: owner, Text: []byte(to)})
}

// serve answers requests until the connection ends.
func (p *peer) serve(answer func(p *peer, req wire.Request)) {
	for {
		req, err := p.read()
		if err != nil {
			return
		}
		answer(p, req)
	}
}
