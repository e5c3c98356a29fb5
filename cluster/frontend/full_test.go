package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

var standbyHello = wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: wire.StandbyOwner}

func oneSession(c *Config) { c.MaxSessions = 1 }

// wantRefusal connects like an official client, and returns the reason of the refusal.
func (b *harness) wantRefusal() string {
	b.t.Helper()
	p := b.dial()
	p.send(standbyHello, wire.Request{Op: wire.OpPing, Owner: wire.ProbeOwner})
	reply := p.next(wire.OpRefused, wire.StandbyOwner)
	if reply.Code != wire.CodeSessionLimit {
		b.t.Errorf("refused with code %d", reply.Code)
	}
	p.wantClosed()
	return string(reply.Text)
}

// dialSilent opens n connections that send nothing, and returns those that the server keeps open.
func (b *harness) dialSilent(n int) (open []net.Conn) {
	var all []net.Conn
	for range n {
		client, server := net.Pipe()
		b.srv.admit(server)
		all = append(all, client)
	}
	return stillOpen(all)
}

func stillOpen(conns []net.Conn) (open []net.Conn) {
	synctest.Wait()
	for _, conn := range conns {
		if err := conn.SetDeadline(time.Time{}); !errors.Is(err, io.ErrClosedPipe) {
			open = append(open, conn)
		}
	}
	return open
}

// Clients of version 1 take every refusal for permanent, so they must see only a closed connection.
func TestFullNodeRefusesOnlySubscribers(t *testing.T) {
	inBubbles(t, allTransports, oneSession, func(t *testing.T, b *harness) {
		b.dial2()
		if reason := b.wantRefusal(); !strings.Contains(reason, "(--max-sessions)") {
			t.Errorf("the reason is %q", reason)
		}

		for _, first := range []wire.Request{
			{Op: wire.OpHello, Version: wire.Version2, Owner: 1},
			{Op: wire.OpHello, Version: wire.Version, Owner: wire.StandbyOwner},
			{Op: wire.OpPing, Owner: wire.StandbyOwner},
			acquire(1, "k", 0, 60),
		} {
			p := b.dial()
			p.send(first)
			p.wantClosed()
		}
		if stats := b.srv.Stats(); stats.Acquires != 0 || stats.Sessions != 1 || stats.SessionsTurnedAway != 5 {
			t.Errorf("%d acquires, %d sessions and %d turned away", stats.Acquires, stats.Sessions, stats.SessionsTurnedAway)
		}
	})
}

func TestRefusalsHoldFewDescriptors(t *testing.T) {
	for sessions, want := range map[int]int{1: minRefusals, 384: 48, 1000: maxRefusals} {
		inBubble(t, func(c *Config) { c.MaxSessions = sessions }, func(b *harness) {
			b.dialSilent(sessions)
			open := b.dialSilent(500)
			if len(open) != want {
				t.Errorf("with %d sessions, %d more connections are open, want %d", sessions, len(open), want)
			}
			b.wantRefusal() // they keep no client from its answer

			time.Sleep(refusalTimeout)
			if left := stillOpen(open); len(left) > 0 {
				t.Errorf("%d connections outlast the timeout", len(left))
			}
		})
	}
}

func TestRefusalsKeepToTheirRate(t *testing.T) {
	inBubbles(t, []transport{plain, tls13}, oneSession, func(t *testing.T, b *harness) {
		b.dial2()
		perSecond := map[uint16]int{0: 2000, tls.VersionTLS13: 100}[b.transport.tlsVersion]
		for range 2 {
			answered := make(chan struct{}, 3*perSecond)
			for range cap(answered) {
				_, server := net.Pipe()
				b.srv.Attach(server, func(io.ReadWriter, string) { answered <- struct{}{} })
			}
			synctest.Wait()
			if len(answered) != perSecond {
				t.Errorf("%d connections were answered in a second, want %d", len(answered), perSecond)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestRefusalsDoNotDelayShutdown(t *testing.T) {
	inBubble(t, oneSession, func(b *harness) {
		session := b.dial2()
		b.dialSilent(3)
		session.conn.Close()

		ctx, cancel := context.WithTimeout(b.t.Context(), refusalTimeout/2)
		defer cancel()
		if err := b.srv.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
}

func TestLackOfMemoryIsNamed(t *testing.T) {
	f := newStubFleet(t, 10, 0)
	f.accept(1)
	f.srv.pressure.perHost = 1
	limit := f.srv.reserveSlot(newStubConn(1))
	for _, text := range []string{limit.reason(&f.srv.cfg), f.srv.Stats().SessionLimitWarning} {
		if !strings.Contains(text, "more memory") {
			t.Errorf("got %q", text)
		}
	}
}

// One identity at its quota is no fault of the node.
func TestQuotaIsNoSessionLimitWarning(t *testing.T) {
	withRules(t, tenantRules, nil, func(b *harness, _ *rulesFile) {
		b.dialAs("small")
		b.dialAs("small")
		b.wantTurnedAway("small", "quota")
		if warning := b.srv.Stats().SessionLimitWarning; warning != "" {
			t.Error(warning)
		}
	})
}
