package frontend

import (
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func (p *peer) subscribe() {
	p.t.Helper()
	p.send(wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: wire.StandbyOwner})
	p.next(wire.OpWelcome, wire.StandbyOwner)
}

func TestOnlyAFollowerEvictsASubscribedSession(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxSessions = 1 }, func(b *harness) {
		p := b.dial()
		p.subscribe()
		b.dial().wantClosed()
		p.wantNoReply()
		b.srv.Follow()
		synctest.Wait()
		b.dial2()
		p.wantClosed()
	})
}

// subscribeAndShutDown makes p a subscriber, and starts its grace period.
func (b *harness) subscribeAndShutDown(p *peer) {
	p.subscribe()
	go func() { _ = b.srv.Shutdown(b.t.Context()) }()
	synctest.Wait()
}

func (p *peer) probeView() wire.Reply {
	p.t.Helper()
	p.send(wire.Request{Op: wire.OpPing, Owner: wire.ProbeOwner})
	return p.next(wire.OpView, wire.ProbeOwner)
}

// nameLeader gives the node the leader's address, and waits until it has noticed.
func (b *harness) nameLeader(addr string) {
	b.log.mu.Lock()
	b.log.hint = addr
	b.log.mu.Unlock()
	time.Sleep(viewPoll)
	synctest.Wait()
}

// After Moved, a Go client would probe again at once.
func TestClosingSubscriberGetsAFollowersView(t *testing.T) {
	for _, leadsAgain := range []bool{false, true} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial()
			b.subscribeAndShutDown(p)
			if leadsAgain {
				b.takeOver()
			}

			if p.probeView().Role == wire.RoleLeader {
				b.t.Error("a session that is closing was offered for requests")
			}
			time.Sleep(b.srv.cfg.CloseGrace)
			p.wantClosed()
		})
	}
}

// halfCloser is a pipe that the server can half-close. It still delivers later writes, so that a test can see them.
type halfCloser struct{ net.Conn }

func (halfCloser) CloseWrite() error { return nil }

// A searching client pauses after a view, and this node may be the only one that it knows.
func TestClosingSubscriberLearnsOfLeadersUntilItIsHalfClosed(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		client, server := net.Pipe()
		defer client.Close()
		b.srv.admit(halfCloser{server})
		p := &peer{t: b.t, conn: client, got: make(chan *wire.Reply, 8), end: make(chan error, 1)}
		go p.read()
		b.subscribeAndShutDown(p)
		p.probeView()

		time.Sleep(b.srv.cfg.CloseGrace - 2*viewPoll)
		b.nameLeader("n2:7420")
		if v := p.next(wire.OpView, wire.StandbyOwner); string(v.Text) != "n2:7420" {
			b.t.Errorf("the announcement names %q", v.Text)
		}

		time.Sleep(2 * viewPoll)
		b.nameLeader("n3:7420")
		p.wantNoReply()
	})
}

// While sessions come and go, a connection at a limit replaces an idle standby session that counts against that limit.
// It is refused only if there is none.
func TestStandbyEviction(t *testing.T) {
	const total, perAddress, hosts = 12, 4, 4
	f := newStubFleet(t, total, perAddress)
	states := []func(*session){f.standby, f.standby, f.busyStandby, f.ordinary}
	isIdleStandby := func(s *session) bool { return s.subscribed.Load() && s.isIdle() }
	random := rand.New(rand.NewPCG(1, 1))
	var open []*session
	for step := range 2000 {
		host := random.IntN(hosts)
		addr := newStubConn(host).addr.String()
		rivals := slices.DeleteFunc(slices.Clone(open), func(s *session) bool { return s.addr != addr })
		atLimit := len(rivals) == perAddress || len(open) == total
		if len(rivals) < perAddress {
			rivals = slices.Clone(open)
		}
		victims := slices.DeleteFunc(rivals, func(s *session) bool { return !atLimit || !isIdleStandby(s) })

		sess := f.accept(host)
		wantRefusal := atLimit && len(victims) == 0
		if refused := sess == nil; refused != wantRefusal || len(f.evicted) != min(len(victims), 1) {
			t.Fatalf("step %d: refused %v, and evicted %d of %d", step, refused, len(f.evicted), len(victims))
		}
		if len(victims) > 0 && !slices.Contains(victims, f.evicted[0]) {
			t.Fatalf("step %d: evicted the wrong session", step)
		}
		if sess != nil {
			states[random.IntN(len(states))](sess)
			open = append(open, sess)
		}
		if leaver := open[random.IntN(len(open))]; random.IntN(2) == 0 && !leaver.isClosing() {
			leaver.abort()
		}
		open = slices.DeleteFunc(open, (*session).isClosing)
		f.endEvicted()
	}
	for _, sess := range open {
		f.srv.unregister(sess)
	}
	if len(f.srv.standbys) != 0 {
		t.Errorf("%d sets outlast their sessions", len(f.srv.standbys))
	}
}

// An accept examines only a sample of the sessions, and not always the same one.
func TestStandbysAreSampled(t *testing.T) {
	const busy, tries = 2 * evictionSample, 100
	f := newStubFleet(t, busy+1, 0)
	for host := range busy {
		f.busyStandby(f.accept(host))
	}
	f.standby(f.accept(busy))
	found := 0
	for range tries {
		if f.srv.standbys.findIdle(allHosts) != nil {
			found++
		}
	}
	if found == 0 || found == tries {
		t.Errorf("%d of %d samples have the idle session, want about half", found, tries)
	}
}
