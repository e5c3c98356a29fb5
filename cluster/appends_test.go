package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// farEnd is a peer as appendLines sees it. It answers each message with its PrevLogEntry.
type farEnd struct {
	raft.Transport // nil: nothing else is used

	older   bool
	down    bool          // for raft's own messages
	delay   time.Duration // of answers
	dialled int
	plainly int
	closed  chan struct{} // one for each connection that the leader has ended
}

func newFarEnd() (*farEnd, *appendLines) {
	p := &farEnd{closed: make(chan struct{}, 16)}
	atOnce := func(f func()) bool { f(); return true }
	return p, &appendLines{dial: p.dial, spawn: atOnce, plain: p, timeout: time.Second, idle: map[raft.ServerAddress]*line{}}
}

func (p *farEnd) dial(raft.ServerAddress) (net.Conn, error) {
	if p.dialled++; p.older {
		return nil, &refusal{code: refusedPurpose}
	}
	near, far := net.Pipe()
	go func(delay time.Duration) {
		defer func() { p.closed <- struct{}{} }()
		for {
			body, err := readLogFrame(far)
			if err != nil {
				return
			}
			req, _ := decodeAppend(body)
			time.Sleep(delay)
			_, _ = far.Write(encodeAnswer(nil, raft.RPCResponse{Response: &raft.AppendEntriesResponse{LastLog: req.PrevLogEntry}}))
		}
	}(p.delay)
	return near, nil
}

func (p *farEnd) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if p.plainly++; p.down {
		return io.EOF
	}
	resp.LastLog = req.PrevLogEntry
	return nil
}

// sendTo sends a message, and fails where another's answer comes back.
func sendTo(a *appendLines, to raft.ServerAddress, term, index uint64, entries ...*raft.Log) error {
	var resp raft.AppendEntriesResponse
	err := a.send("id", to, &raft.AppendEntriesRequest{Term: term, PrevLogEntry: index, Entries: entries}, &resp)
	if err == nil && resp.LastLog != index {
		return fmt.Errorf("message %d got the answer to %d", index, resp.LastLog)
	}
	return err
}

// hangUpAll ends a test's connections, and with them its goroutines.
func hangUpAll(a *appendLines) {
	for _, l := range a.idle {
		l.close()
	}
}

func TestLinesLastForOneTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, a := newFarEnd()
		defer hangUpAll(a)
		for i, step := range []struct {
			to              raft.ServerAddress
			term            uint64
			dialled, closed int
		}{
			{"a", 1, 1, 0}, {"a", 1, 1, 0}, {"b", 1, 2, 0}, {"a", 1, 2, 0},
			{"a", 2, 3, 2}, // also that to b, who may be a member no more
			{"a", 1, 4, 3}, // a straggler does not get the newer one, nor its place
			{"a", 2, 4, 3},
		} {
			err := sendTo(a, step.to, step.term, uint64(i))
			if synctest.Wait(); err != nil || p.dialled != step.dialled || len(p.closed) != step.closed || p.plainly > 0 {
				t.Fatalf("step %d: %v; %d dialled, %d closed, %d sent raft's way", i, err, p.dialled, len(p.closed), p.plainly)
			}
		}
	})
}

// Raft would count entries as stored for it that the peer has never seen.
func TestLateAnswerIsNotTakenForTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, a := newFarEnd()
		defer hangUpAll(a)
		p.delay = a.timeout * 3 / 2
		if err := sendTo(a, "a", 1, 1); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("an answer that is late: %v", err)
		}
		p.delay = 0
		if err := sendTo(a, "a", 1, 2); err != nil {
			t.Error(err)
		}
		<-p.closed
	})
}

func TestWhatGoesRaftsWay(t *testing.T) {
	t.Parallel()
	p, a := newFarEnd()
	defer hangUpAll(a)
	expect := func(what string, err error, dialled, plainly int) {
		t.Helper()
		if (err != nil) != p.down || p.dialled != dialled || p.plainly != plainly {
			t.Fatalf("%s: %v; %d dialled, %d sent raft's way", what, err, p.dialled, p.plainly)
		}
	}
	p.older = true
	expect("an older peer", sendTo(a, "a", 1, 1), 1, 1)
	expect("it is not asked again", sendTo(a, "a", 1, 2), 1, 2)
	p.down = true
	expect("it is being upgraded", sendTo(a, "a", 1, 3), 1, 3)
	p.down, p.older = false, false
	expect("it is back", sendTo(a, "a", 1, 4), 2, 3)
	rest := maxFrame - len(encodeAppend(nil, &raft.AppendEntriesRequest{Entries: []*raft.Log{{}}}))
	expect("the longest frame", sendTo(a, "a", 1, 5, &raft.Log{Data: make([]byte, rest)}), 2, 3)
	expect("a byte more", sendTo(a, "a", 1, 6, &raft.Log{Data: make([]byte, rest+1)}), 2, 4)
}

// A new leader's first commit would wait for name servers, and for the handshakes.
func TestNoMessageWaitsForALine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, a := newFarEnd()
		defer hangUpAll(a)
		a.spawn = func(f func()) bool { time.AfterFunc(time.Second, f); return true }
		for i, step := range []struct {
			down            bool
			pause           time.Duration // after the message
			plainly, closed int
		}{
			{true, 2 * time.Second, 1, 1}, // its connection comes when the line has ended
			{false, 0, 2, 1},
			{false, 2 * time.Second, 3, 1},
			{false, 0, 3, 1},
		} {
			p.down = step.down
			err := sendTo(a, "a", 1, uint64(i))
			time.Sleep(step.pause)
			if synctest.Wait(); (err != nil) != p.down || p.plainly != step.plainly || len(p.closed) != step.closed {
				t.Fatalf("step %d: %v; %d sent raft's way, %d closed", i, err, p.plainly, len(p.closed))
			}
		}
	})
}

// Raft's way works too, so nothing but the speed would tell that they are never used.
func TestFollowersGetLines(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	eventually(t, "a line to each follower", func() bool {
		a := c.leader().n.peers.Load().lines
		a.mu.Lock()
		defer a.mu.Unlock()
		connected := 0
		for _, l := range a.idle {
			if l.connected() {
				connected++
			}
		}
		return connected == 2
	})
	c.grant("b")
}

// During an upgrade: followers that know no connections for log messages get the log all the same.
func TestOlderFollowersGetTheLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	for _, tn := range c.nodes {
		n, err := open(tn.cfg, tn.opt)
		if err != nil {
			t.Fatal(err)
		}
		n.stream.appends = nil
		tn.n, tn.f = n, &tracker{}
		if err := n.Start(tn.f); err != nil {
			t.Fatal(err)
		}
	}
	c.grant("a")
	lead := c.leader()
	for _, tn := range c.nodes {
		eventually(t, "the grant on "+tn.cfg.NodeID, func() bool { _, held := tn.n.Table().Lookup("a"); return held })
		eventually(t, "a refusal by "+tn.cfg.NodeID, func() bool { return tn == lead || tn.lines.has("unknown purpose") })
		if tn.lines.has("a peer refused this node") {
			t.Errorf("%s warns of what is in order", tn.cfg.NodeID)
		}
	}
}

func TestGarbageForALogMessage(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1).start()
	c.grant("a")
	tn := c.nodes[0]
	for _, garbage := range []string{"GET / HTTP/1.1\r\n", "\x00\x00\x00\x00", "\x00\x00\x00\x05\x03\xff\xff\xff\xff"} {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		conn, _, err := stranger(t, "n2", "test", clusterID{}).connect(ctx, purposeLog, tn.n.id.self, tn.n.addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, garbage)
		if answer, err := io.ReadAll(conn); len(answer) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%q: answered %q, %v", garbage, answer, err)
		}
	}
	if c.grant("b"); !tn.lines.has(errFrame.Error()) {
		t.Error("nothing is in the log")
	}
}
