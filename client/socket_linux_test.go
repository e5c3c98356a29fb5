package client

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// connected returns the two ends of a connection on the loopback.
func connected(t *testing.T) (ours, theirs *net.TCPConn) {
	t.Helper()
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if ours, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	if theirs, err = ln.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = ours.Close(), theirs.Close() })
	return ours, theirs
}

func TestSocketFailsAsAnyConnection(t *testing.T) {
	mishaps := map[string]func(ours net.Conn, theirs *net.TCPConn){
		"ended":         func(_ net.Conn, theirs *net.TCPConn) { _ = theirs.CloseWrite() },
		"reset":         func(_ net.Conn, theirs *net.TCPConn) { reset(theirs) },
		"closed":        func(ours net.Conn, _ *net.TCPConn) { _ = ours.Close() },
		"past its time": func(ours net.Conn, _ *net.TCPConn) { _ = ours.SetDeadline(time.Now().Add(time.Millisecond)) },
	}
	ports := regexp.MustCompile(`:\d+`)
	for name, mishap := range mishaps {
		said := func(wrap func(net.Conn) net.Conn) (all string) {
			tcp, theirs := connected(t)
			ours := wrap(tcp)
			_, _ = ours.Write([]byte("now it is busy"))
			mishap(ours, theirs)
			for _, call := range []func([]byte) (int, error){ours.Read, ours.Write, ours.Read} {
				n, err := call(make([]byte, 1))
				all += fmt.Sprintf("%d %T %v %v %v\n", n, err, err, os.IsTimeout(err), errors.Is(err, net.ErrClosed))
			}
			return ports.ReplaceAllString(all, "")
		}
		if got, want := said(asSocket), said(func(c net.Conn) net.Conn { return c }); got != want {
			t.Errorf("%s:\n%swant\n%s", name, got, want)
		}
	}
}

// Whether an acquire is sent again depends on that number.
func TestSocketSaysHowMuchItTook(t *testing.T) {
	tcp, theirs := connected(t)
	ours, sent := asSocket(tcp), make([]byte, 32<<20)
	_, _ = rand.Read(sent)
	got := make([]byte, 8<<20) // more than a connection holds: the write has to wait, and go on
	go func() {
		_, _ = io.ReadFull(asSocket(theirs), got)
		_ = ours.SetWriteDeadline(time.Now())
	}()
	n, err := ours.Write(sent)
	if !os.IsTimeout(err) {
		t.Fatalf("%d bytes, %v", n, err)
	}
	_ = ours.Close()
	rest, err := io.ReadAll(asSocket(theirs))
	if got = append(got, rest...); err != nil || !bytes.Equal(got, sent[:n]) {
		t.Errorf("it took %d bytes; %d have come, or other ones (%v)", n, len(got), err)
	}
}

// echoed returns a socket that a script answers: calls of this process would wake the monitor.
func echoed(t *testing.T, script string) net.Conn {
	t.Helper()
	ours, theirs := connected(t)
	file, err := theirs.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	peer := exec.Command("sh", "-c", script)
	peer.Stdin, peer.Stdout = file, file
	if err := peer.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = ours.Close(), peer.Wait() })
	return asSocket(ours)
}

// Who computes after a read, on the only processor, lets others run: after a long wait and after a short one.
func TestSocketLeavesPreemptionAlone(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	ours := echoed(t, `while read pause; do sleep "$pause"; echo; done`)
	for _, pause := range []string{"0.1", "0", "0.003", "0.012", "0.1", "0.003"} {
		fmt.Fprintln(ours, pause)
		if _, err := ours.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		var ran atomic.Bool
		go ran.Store(true)
		for began := time.Now(); !ran.Load(); {
			if time.Since(began) > 2*time.Second {
				t.Fatalf("after a pause of %s s nothing else runs", pause)
			}
		}
	}
}

// After many calls, one of the program's that blocks still gives up the only processor at once.
func TestSocketKeepsTheMonitorAlert(t *testing.T) {
	if instrumented {
		t.Skip("every call is told of")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	ours := echoed(t, "cat")
	var waited []time.Duration
	for range 5 {
		for began := time.Now(); time.Since(began) < 700*time.Millisecond; {
			_, _ = ours.Write([]byte{0})
			if _, err := ours.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
		}
		began, ran := time.Now(), make(chan time.Duration, 1)
		go func() { ran <- time.Since(began) }()
		_ = syscall.Nanosleep(&syscall.Timespec{Nsec: 30e6}, nil)
		waited = append(waited, <-ran)
	}
	if slices.Sort(waited); waited[2] > monitorSleep { // the middle one: others use this machine too
		t.Errorf("another goroutine waited for %v", waited)
	}
}

// Users' tests guard their variables by locks. With -race, only the sockets say what came first.
func TestSocketOrdersForTheRaceDetector(t *testing.T) {
	a, b := connected(t)
	turns := 0
	take := func(conn net.Conn) error {
		for range 100 {
			if _, err := conn.Read(make([]byte, 1)); err != nil {
				return err
			}
			turns++
			_, _ = conn.Write([]byte{0})
		}
		return nil
	}
	other := background(func() error { return take(asSocket(b)) })
	_, _ = a.Write([]byte{0})
	if err := errors.Join(take(asSocket(a)), <-other); err != nil || turns != 200 {
		t.Errorf("%d turns, %v", turns, err)
	}
}
