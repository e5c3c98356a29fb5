package proxy

import (
	"io"
	"net"
	"sync"
	"time"
)

const (
	chunkBytes = 16 << 10
	maxChunks  = 64 // in flight per direction; beyond that the sender gets backpressure
)

// conn is one connection through the proxy.
type conn struct {
	link           *Link
	client, server *net.TCPConn

	once sync.Once
	done chan struct{} // closed when forwarding stops
}

// chunk is the result of one read.
type chunk struct {
	data []byte
	due  time.Time
	err  error // io.EOF, or what broke the connection
}

// carry forwards in both directions until the connection ends. first reads from the client.
func (k *conn) carry(first io.Reader) {
	var wg sync.WaitGroup
	for _, up := range []bool{true, false} {
		chunks := make(chan chunk, maxChunks)
		from, to := first, k.server
		if !up {
			from, to = k.server, k.client
		}
		wg.Go(func() { k.read(from, up, chunks) })
		wg.Go(func() { k.write(to, up, chunks) })
	}
	wg.Wait()
	k.end(Orderly)
}

// end closes the connection. HalfOpen and Unnoticed leave one side open until its peer closes it or end is
// called again.
func (k *conn) end(how How) {
	k.once.Do(func() { close(k.done) })
	switch how {
	case Reset:
		reset(k.client)
		reset(k.server)
	case Orderly:
		_ = k.client.Close()
		_ = k.server.Close()
	case HalfOpen:
		reset(k.server)
	case Unnoticed:
		reset(k.client)
	}
}

// read splits one side's bytes into chunks until that side ends. It keeps draining that side after
// forwarding has stopped, so that a half-open peer cannot detect the fault by a full buffer.
func (k *conn) read(from io.Reader, up bool, chunks chan<- chunk) {
	defer close(chunks)
	for {
		buf := make([]byte, chunkBytes)
		n, err := from.Read(buf)
		flow, _, _ := k.link.flow(up)
		due := time.Now().Add(flow.delay())
		if n > 0 {
			k.pass(chunks, chunk{data: buf[:n], due: due})
		}
		if err != nil {
			k.pass(chunks, chunk{due: due, err: err})
			return
		}
	}
}

func (k *conn) over() bool {
	select {
	case <-k.done:
		return true
	default:
		return false
	}
}

func (k *conn) pass(chunks chan<- chunk, c chunk) {
	select {
	case chunks <- c:
	case <-k.done:
	}
}

// write delivers chunks when they are due and the link lets them pass.
func (k *conn) write(to *net.TCPConn, up bool, chunks <-chan chunk) {
	var left int64 // bytes until the cut
	seen := -1     // version of the faults that left belongs to
	for c := range chunks {
		flow, version, ok := k.wait(up, c.due)
		switch {
		case !ok:
			return
		case c.err == io.EOF:
			_ = to.CloseWrite() // if it fails the connection is broken, which read notices
			return
		case c.err != nil:
			k.end(Reset)
			return
		}
		if version != seen {
			left, seen = flow.CutAfter, version
		}
		data, cut := c.data, false
		if flow.CutAfter > 0 {
			if cut = int64(len(data)) >= left; cut {
				data = data[:left]
			}
			left -= int64(len(data))
		}
		if _, err := to.Write(data); err != nil || cut {
			k.end(Reset)
			return
		}
	}
}

// wait blocks until a chunk may pass. It returns false if the connection ends first.
func (k *conn) wait(up bool, due time.Time) (Flow, int, bool) {
	timer := time.NewTimer(time.Until(due))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-k.done:
		return Flow{}, 0, false
	}
	for {
		flow, version, changed := k.link.flow(up)
		if !flow.Hold {
			return flow, version, !k.over()
		}
		select {
		case <-changed:
		case <-k.done:
			return Flow{}, 0, false
		}
	}
}
