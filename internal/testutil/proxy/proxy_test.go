//go:build integration

package proxy

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const soon, briefly = 10 * time.Second, 150 * time.Millisecond

// rig is a proxy and both ends of one connection through it.
type rig struct {
	t              *testing.T
	proxy          *Proxy
	client, server *net.TCPConn
	accepted       <-chan *net.TCPConn
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

func newRig(t *testing.T, name func(*bufio.Reader) (string, error)) *rig {
	t.Helper()
	ln := listen(t)
	accepted := make(chan *net.TCPConn, 10)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			accepted <- c.(*net.TCPConn)
		}
	}()
	r := &rig{t: t, proxy: New(listen(t), ln.Addr().String(), name), accepted: accepted}
	t.Cleanup(r.proxy.Close)
	return r
}

func (r *rig) dial() *rig {
	r.t.Helper()
	c, err := net.Dial("tcp", r.proxy.Addr())
	if err != nil {
		r.t.Fatal(err)
	}
	r.client = c.(*net.TCPConn)
	r.t.Cleanup(func() { _ = c.Close() })
	return r
}

func (r *rig) accept() *rig {
	r.t.Helper()
	select {
	case r.server = <-r.accepted:
		r.t.Cleanup(func() { _ = r.server.Close() })
	case <-time.After(soon):
		r.t.Fatal("nothing reaches the server")
	}
	return r
}

// established opens a connection and checks that it is forwarded.
func (r *rig) established() *rig {
	r.t.Helper()
	r.dial().accept()
	send(r.t, r.client, "hello")
	expect(r.t, r.server, "hello")
	return r
}

// conns waits until the link has the given number of connections.
func (r *rig) conns(want int) {
	r.t.Helper()
	tick, end := time.NewTicker(time.Millisecond), time.After(soon)
	defer tick.Stop()
	for r.link().Conns() != want {
		select {
		case <-tick.C:
		case <-end:
			r.t.Fatalf("%d connections, not %d", r.link().Conns(), want)
		}
	}
}

// expectReset expects a new connection to be reset, possibly before the dial returns.
func expectReset(t *testing.T, p *Proxy) {
	t.Helper()
	c, err := net.Dial("tcp", p.Addr())
	if err == nil {
		defer c.Close()
		_, err = read(c, 1, soon)
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("%v, want a reset", err)
	}
}

func (r *rig) link() *Link { return r.proxy.Link("") }

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
}

// read reads n bytes, or what comes before an error.
func read(c net.Conn, n int, wait time.Duration) (string, error) {
	_ = c.SetReadDeadline(time.Now().Add(wait))
	buf := make([]byte, n)
	n, err := io.ReadFull(c, buf)
	return string(buf[:n]), err
}

func expect(t *testing.T, c net.Conn, want string) {
	t.Helper()
	if got, err := read(c, len(want), soon); got != want {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func expectErr(t *testing.T, c net.Conn, wait time.Duration, want error) {
	t.Helper()
	if got, err := read(c, 1, wait); got != "" || !errors.Is(err, want) {
		t.Fatalf("read %q, %v; want %v", got, err, want)
	}
}

func TestForwards(t *testing.T) {
	r := newRig(t, nil).dial().accept()
	send(t, r.client, "up")
	expect(t, r.server, "up")
	send(t, r.server, "down")
	expect(t, r.client, "down")
	_ = r.client.CloseWrite()
	expectErr(t, r.server, soon, io.EOF)
	send(t, r.server, "still")
	expect(t, r.client, "still")
	_ = r.server.Close()
	expectErr(t, r.client, soon, io.EOF)
}

func TestDelay(t *testing.T) {
	r := newRig(t, nil).dial().accept()
	const delay = time.Second
	r.link().Set(Faults{Up: Flow{Delay: delay}})
	begin := time.Now()
	send(t, r.server, "down")
	expect(t, r.client, "down")
	back := time.Since(begin)
	begin = time.Now()
	send(t, r.client, "up")
	expect(t, r.server, "up")
	if took := time.Since(begin); took < delay || back >= delay {
		t.Fatalf("up took %v, down %v; only up should take %v", took, back, delay)
	}
}

// TestHold checks that one direction stops, the other continues, and no data is lost.
func TestHold(t *testing.T) {
	r := newRig(t, nil).dial().accept()
	r.link().Set(Faults{Up: Flow{Hold: true}})
	send(t, r.client, "late")
	_ = r.client.CloseWrite()
	send(t, r.server, "now")
	expect(t, r.client, "now")
	expectErr(t, r.server, briefly, os.ErrDeadlineExceeded)
	r.link().Set(Faults{})
	expect(t, r.server, "late")
	expectErr(t, r.server, soon, io.EOF)
}

func TestCutAfter(t *testing.T) {
	for name, faults := range map[string]Faults{
		"up": {Up: Flow{CutAfter: 5}}, "down": {Down: Flow{CutAfter: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil).dial().accept()
			from, to := r.client, r.server
			if name == "down" {
				from, to = to, from
			}
			send(t, from, "before")
			expect(t, to, "before") // does not count towards the cut
			r.link().Set(faults)
			send(t, from, "abc")
			expect(t, to, "abc")
			send(t, from, "defgh")
			expect(t, to, "de")
			expectErr(t, to, soon, syscall.ECONNRESET)
			expectErr(t, from, soon, syscall.ECONNRESET)
			r.conns(0)
		})
	}
}

func TestEnd(t *testing.T) {
	r := newRig(t, nil).established()
	r.link().End(Reset)
	expectErr(t, r.client, soon, syscall.ECONNRESET)
	expectErr(t, r.server, soon, syscall.ECONNRESET)

	r.established().link().End(Orderly)
	expectErr(t, r.client, soon, io.EOF)
	expectErr(t, r.server, soon, io.EOF)

	r.established().link().End(HalfOpen)
	expectErr(t, r.server, soon, syscall.ECONNRESET)
	send(t, r.client, "into nothing")
	expectErr(t, r.client, briefly, os.ErrDeadlineExceeded)
}

func TestTurnAwayAndRefuse(t *testing.T) {
	r := newRig(t, nil)
	r.link().Set(Faults{TurnAway: true})
	expectReset(t, r.proxy)
	r.link().Set(Faults{})
	if err := r.proxy.Refuse(true); err != nil {
		t.Fatal(err)
	}
	if _, err := net.Dial("tcp", r.proxy.Addr()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("dial: %v, want refused", err)
	}
	if err := r.proxy.Refuse(false); err != nil {
		t.Fatal(err)
	}
	r.dial().accept()
	send(t, r.client, "again")
	expect(t, r.server, "again")
}

// TestServerGone checks that a connection is reset when the server is not listening.
func TestServerGone(t *testing.T) {
	ln := listen(t)
	_ = ln.Close()
	p := New(listen(t), ln.Addr().String(), nil)
	defer p.Close()
	expectReset(t, p)
}

// TestNames checks that a connection's first bytes select its link and still reach the server.
func TestNames(t *testing.T) {
	r := newRig(t, func(first *bufio.Reader) (string, error) {
		b, err := first.Peek(1)
		return string(b), err
	})
	r.dial()
	send(t, r.client, "alpha")
	expect(t, r.accept().server, "alpha")
	a, as := r.client, r.server
	r.dial()
	send(t, r.client, "beta")
	expect(t, r.accept().server, "beta")
	r.proxy.Link("a").Set(Faults{Up: Flow{Hold: true}})
	send(t, a, "held")
	send(t, r.client, "passes")
	expect(t, r.server, "passes")
	expectErr(t, as, briefly, os.ErrDeadlineExceeded)
}

func TestLose(t *testing.T) {
	for _, lose := range []int{0, 1000} {
		r := newRig(t, nil).established()
		r.link().Set(Faults{Up: Flow{Lose: lose}})
		begin := time.Now()
		send(t, r.client, "late")
		expect(t, r.server, "late")
		if took := time.Since(begin); (took >= 7*resend) != (lose > 0) {
			t.Errorf("with %d of 1000 lost it took %v", lose, took)
		}
	}
}
