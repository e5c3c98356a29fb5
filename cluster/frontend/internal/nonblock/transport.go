package nonblock

import (
	"encoding/binary"
	"errors"
	"net"
	"syscall"
	"time"
)

// readMode says what happens when crypto/tls asks for input.
type readMode uint8

const (
	readAlways  readMode = iota // during the handshake: wait for the socket
	readOnce                    // wait for the socket, and then readNothing
	tryOnce                     // read the socket without waiting, and then readNothing
	readNothing                 // return ErrWouldBlock
)

// maxTryRead is the most ciphertext that one TryRead takes. It bounds the time for which a peer can occupy a readiness
// loop: crypto/tls may offer room for a thousand key updates, each of which costs new keys and a write.
const maxTryRead = 2 << 10

// transport is the connection beneath crypto/tls.
type transport struct {
	net.Conn
	queue   *sendQueue // nil during the handshake, or if Conn is not a Socket; writes then block
	next    readMode
	records recordTracker
}

func (t *transport) Read(p []byte) (n int, err error) {
	mode := t.next
	if mode != readAlways {
		t.next = readNothing
	}
	switch {
	case mode == readAlways, mode == readOnce:
		n, err = t.Conn.Read(p)
	case mode == tryOnce && t.queue != nil:
		n, err = t.queue.socket.TryRead(p[:min(len(p), maxTryRead)])
	default:
		return 0, ErrWouldBlock
	}
	t.records.advance(p[:n])
	return n, err
}

func (t *transport) Write(p []byte) (int, error) {
	if t.queue == nil {
		return t.Conn.Write(p)
	}
	if err := t.queue.send(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// flush waits until the socket has taken all output.
func (t *transport) flush() error {
	if t.queue == nil {
		return nil
	}
	return t.queue.wait()
}

// SetWriteDeadline leaves the deadline to the send queue, if there is one. After close_notify, crypto/tls sets one
// that has passed, which would discard the queue.
func (t *transport) SetWriteDeadline(deadline time.Time) error {
	if t.queue != nil {
		return nil
	}
	return t.Conn.SetWriteDeadline(deadline)
}

// SyscallConn lets package handshake see that a waiting client has left.
func (t *transport) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := t.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// SetLinger lets package handshake reset a connection that it sheds.
func (t *transport) SetLinger(seconds int) error {
	if socket, ok := t.Conn.(interface{ SetLinger(int) error }); ok {
		return socket.SetLinger(seconds)
	}
	return errors.ErrUnsupported
}

// recordTracker follows the boundaries of the records in a TLS stream. Their headers are not encrypted.
type recordTracker struct {
	header    [5]byte // type, version and length
	headerLen int     // bytes of an incomplete header
	bodyLeft  int     // bytes missing from an incomplete body
}

// advance consumes the next bytes of the stream.
func (r *recordTracker) advance(p []byte) {
	for len(p) > r.bodyLeft {
		p = p[r.bodyLeft:]
		r.bodyLeft = 0
		n := copy(r.header[r.headerLen:], p)
		p = p[n:]
		r.headerLen += n
		if r.headerLen == len(r.header) {
			r.headerLen = 0
			r.bodyLeft = int(binary.BigEndian.Uint16(r.header[3:]))
		}
	}
	r.bodyLeft -= len(p)
}

func (r *recordTracker) partial() bool { return r.headerLen > 0 || r.bodyLeft > 0 }
