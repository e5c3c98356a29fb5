package fence

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// An RWChecker fences the holders of one read/write lock. Readers do not reject each other. A reader is
// rejected once a later writer has been seen, and a writer once any later holder has.
//
// The zero value is ready to use and has seen no token. An RWChecker is safe for concurrent use.
type RWChecker struct {
	access sync.RWMutex
	writer atomic.Uint64 // highest token passed to Write
	newest atomic.Uint64 // highest token passed to Read or Write
}

// RWAfter returns an RWChecker that has already seen the tokens reported by [RWChecker.Newest]. Like [After],
// it restores persisted state after a restart. A read can raise newest, so it must be persisted then too.
func RWAfter(writer, newest uint64) *RWChecker {
	c := new(RWChecker)
	c.writer.Store(writer)
	c.newest.Store(max(writer, newest))
	return c
}

// Newest returns the highest token seen from a writer, and the highest seen from any holder.
func (c *RWChecker) Newest() (writer, newest uint64) { return c.writer.Load(), c.newest.Load() }

// Read calls read and returns its error if token is higher than that of every writer seen. Otherwise it
// returns an error that matches [ErrStale]. Reads run concurrently with each other, but never with a write.
//
// Read is for holders of the shared lock. The holder of the exclusive lock reads inside [RWChecker.Write],
// so that its first read already shuts out earlier writers.
func (c *RWChecker) Read(token uint64, read func() error) error {
	if token == 0 {
		return errNoToken
	}
	c.access.RLock()
	defer c.access.RUnlock()
	if writer := c.writer.Load(); token <= writer {
		return fmt.Errorf("%w: got %d for a read, already seen %d for a write", ErrStale, token, writer)
	}
	for seen := c.newest.Load(); seen < token && !c.newest.CompareAndSwap(seen, token); {
		seen = c.newest.Load()
	}
	return read()
}

// Write calls write and returns its error if token is at least the highest token seen. Otherwise it returns
// an error that matches [ErrStale]. A write runs alone.
func (c *RWChecker) Write(token uint64, write func() error) error {
	if token == 0 {
		return errNoToken
	}
	c.access.Lock()
	defer c.access.Unlock()
	if newest := c.newest.Load(); token < newest {
		return staleError(token, newest)
	}
	c.newest.Store(token)
	c.writer.Store(token)
	return write()
}
