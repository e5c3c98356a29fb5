package nonblock

import (
	"errors"
	"sync"
	"time"
)

// maxQueued bounds a send queue. Data is encrypted only while the queue is empty, one chunk at a time, so only a peer
// that keeps requesting key updates and does not read can reach it.
const maxQueued = 2 * writeChunk

var errQueueFull = errors.New("the peer does not read its TLS messages")

// sendQueue extends a socket's send buffer, because a record cannot be taken back once it is encrypted. It has a
// buffer and a goroutine only while the socket is full.
type sendQueue struct {
	socket  Socket
	timeout time.Duration

	mu      sync.Mutex // never held while blocking
	emptied sync.Cond
	queued  []byte // includes what drain is writing
	err     error  // why the queue has closed the socket
}

func newSendQueue(socket Socket, timeout time.Duration) *sendQueue {
	q := &sendQueue{socket: socket, timeout: timeout}
	q.emptied.L = &q.mu
	return q
}

// send takes all of p without blocking, or fails and sends none of it.
func (q *sendQueue) send(p []byte) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued)+len(p) > maxQueued {
		q.fail(errQueueFull)
	}
	if q.err != nil {
		return q.err
	}
	if len(q.queued) > 0 {
		q.queued = append(q.queued, p...)
		return nil
	}
	n, err := q.socket.TryWrite(p)
	if err != nil && err != ErrWouldBlock {
		return err
	}
	if n < len(p) {
		q.queued = append(q.queued, p[n:]...)
		go q.drain()
	}
	return nil
}

// drain writes the queue to the socket.
func (q *sendQueue) drain() {
	_ = q.socket.SetWriteDeadline(time.Now().Add(q.timeout))
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.queued) > 0 && q.err == nil {
		batch := q.queued // send only appends, so these bytes do not change
		q.mu.Unlock()
		n, err := q.socket.Write(batch)
		q.mu.Lock()
		q.queued = q.queued[n:]
		if err != nil {
			q.fail(err)
		}
	}
	q.queued = nil
	q.emptied.Broadcast()
}

// fail closes the socket, so that its reader notices even if no write follows. It requires q.mu.
func (q *sendQueue) fail(err error) {
	if q.err == nil {
		q.err = err
		_ = q.socket.Close()
	}
}

func (q *sendQueue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.queued) == 0
}

// wait returns once the socket has taken everything, or has failed. The timeout bounds it.
func (q *sendQueue) wait() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.queued) > 0 {
		q.emptied.Wait()
	}
	return q.err
}
