package client

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// socket is a TCP connection that, while it is busy, reads and writes without telling Go's runtime.
//
// A system call that the runtime is told of wakes its monitor thread, which then looks every 20 us whether
// the call blocks, until the process is idle again. A client is idle once in each commit, and those looks
// took a twentieth of its speed. These calls never block, so there is nothing to look for.
//
// But the monitor has other work. It preempts goroutines that run long, as one may that was just given a lock,
// and unless it is woken it sleeps until the next timer. And it looks after the program's calls that do block, ever
// more slowly while nothing wakes it. So one call in each monitorSleep is told of, and sets a timer.
//
// Like the connection under TLS, it takes one Read and one Write at a time.
type socket struct {
	*net.TCPConn
	fd      syscall.RawConn
	in, out transfer
	busy    atomic.Bool // the timer runs
	timer   *time.Timer
}

// monitorSleep is as long as the monitor sleeps between its looks at a process that only computes.
const monitorSleep = 10 * time.Millisecond

// transfer is the Read or the Write that is under way.
type transfer struct {
	buf  []byte
	n    int
	err  error
	step func(fd uintptr) (done bool) // made once, or each transfer would allocate it
}

// asSocket is for connections of our own dialling: another's may have been made to block.
func asSocket(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	fd, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	s := &socket{TCPConn: tcp, fd: fd}
	s.in.step, s.out.step = s.read, s.write
	s.timer = time.AfterFunc(time.Hour, func() { s.busy.Store(false) })
	s.timer.Stop()
	return s
}

// Read is that of a net.TCPConn, errors included.
func (s *socket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return s.TCPConn.Read(b)
	}
	n, err := s.run("read", &s.in, b, s.fd.Read)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write is that of a net.TCPConn: with an error too it says exactly how much was taken.
func (s *socket) Write(b []byte) (int, error) { return s.run("write", &s.out, b, s.fd.Write) }

// run has the connection repeat a transfer's step, whenever the socket is ready, until it is done.
func (s *socket) run(op string, t *transfer, b []byte, repeat func(func(uintptr) bool) error) (int, error) {
	t.buf, t.n, t.err = b, 0, nil
	err := repeat(t.step)
	t.buf = nil
	if e, ok := errors.AsType[*net.OpError](err); ok {
		err = e.Err // closed, or past its deadline
	} else if err == nil {
		err = os.NewSyscallError(op, t.err)
	}
	if err != nil {
		return t.n, &net.OpError{Op: op, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: err}
	}
	return t.n, nil
}

func (s *socket) read(fd uintptr) (done bool) {
	t := &s.in
	t.n, t.err = s.call(syscall.SYS_READ, syscall.Read, fd, t.buf)
	return !errors.Is(t.err, syscall.EAGAIN)
}

func (s *socket) write(fd uintptr) (done bool) {
	t := &s.out
	for t.err = nil; t.err == nil && t.n < len(t.buf); {
		var n int
		n, t.err = s.call(syscall.SYS_WRITE, syscall.Write, fd, t.buf[t.n:])
		t.n += n
	}
	return !errors.Is(t.err, syscall.EAGAIN)
}

// call makes the system call trap, or the same by told.
func (s *socket) call(trap uintptr, told func(int, []byte) (int, error), fd uintptr, b []byte) (n int, err error) {
	busy := s.busy.Swap(true)
	if !busy {
		s.timer.Reset(monitorSleep)
	}
	for {
		if busy && !instrumented {
			r, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
			if n, err = int(r), nil; errno != 0 {
				err = errno
			}
		} else {
			n, err = told(int(fd), b)
		}
		if !errors.Is(err, syscall.EINTR) {
			return max(n, 0), err
		}
	}
}
