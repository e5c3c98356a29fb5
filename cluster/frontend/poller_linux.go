package frontend

import (
	"io"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/cluster/frontend/internal/nonblock"
)

// readySet is a level-triggered epoll instance. It is itself a pollable file, so waiting for it blocks a
// goroutine and no thread.
type readySet struct {
	fd   int
	file *os.File
}

// maxReady is the most sessions in one round.
const maxReady = 256

func newReadySet() (*readySet, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return readySetOf(fd)
}

// readySetOf takes ownership of fd and registers it with the runtime's network poller.
func readySetOf(fd int) (*readySet, error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	file := os.NewFile(uintptr(fd), "epoll")
	// NewFile ignores a failed registration, for example at fs.epoll.max_user_watches. SetDeadline reveals it.
	if err := file.SetDeadline(time.Time{}); err != nil {
		_ = file.Close()
		return nil, err
	}
	return &readySet{fd, file}, nil
}

func (r *readySet) close() { _ = r.file.Close() }

func (r *readySet) add(c *polledConn) error { return r.control(unix.EPOLL_CTL_ADD, c) }

// remove ignores errors: a closed socket has left the set already.
func (r *readySet) remove(c *polledConn) { _ = r.control(unix.EPOLL_CTL_DEL, c) }

func (r *readySet) control(op int, c *polledConn) (err error) {
	event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: c.id} // Fd is user data, which run gets back
	if closed := c.raw.Control(func(fd uintptr) { err = unix.EpollCtl(r.fd, op, int(fd), &event) }); closed != nil {
		return closed
	}
	return err
}

// run calls round with the IDs of the ready connections, until the set is closed.
func (r *readySet) run(round func(ids []int32)) {
	raw, err := r.file.SyscallConn()
	if err != nil {
		return
	}

	var events [maxReady]unix.EpollEvent
	var n int
	ids := make([]int32, 0, maxReady)
	poll := func(fd uintptr) bool {
		// With a timeout of 0 the call cannot block. Syscall would wake the runtime's monitor thread.
		ready, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, fd, uintptr(unsafe.Pointer(&events[0])), maxReady, 0, 0, 0)
		n = int(ready)
		if errno != 0 {
			n = 0
		}
		return n > 0 || errno == unix.EINTR
	}

	// raw.Read parks the goroutine until the epoll instance is readable whenever poll returns false.
	for raw.Read(poll) == nil {
		ids = ids[:0]
		for i := range n {
			ids = append(ids, events[i].Fd)
		}
		round(ids)
	}
}

// TryRead reads without blocking.
func (c *polledConn) TryRead(p []byte) (int, error) {
	n, err := c.try(unix.SYS_READ, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// TryWrite writes as much of p as the socket takes without blocking.
func (c *polledConn) TryWrite(p []byte) (int, error) { return c.try(unix.SYS_WRITE, p) }

// try uses RawSyscall because the call cannot block, so the scheduler need not prepare to replace the thread.
func (c *polledConn) try(call uintptr, p []byte) (int, error) {
	var n uintptr
	var errno unix.Errno
	err := c.raw.Control(func(fd uintptr) {
		n, _, errno = unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	})

	switch {
	case err != nil:
		return 0, err
	case errno == unix.EAGAIN, errno == unix.EINTR:
		return 0, nonblock.ErrWouldBlock
	case errno != 0:
		return 0, errno
	}
	return int(n), nil
}
