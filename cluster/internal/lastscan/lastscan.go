// Package lastscan keeps the result of a costly scan for a moment, so that the later pages of a list need no scan of their own.
package lastscan

import (
	"sync"
	"time"
)

// Life is how long a scan is kept, and thus how much older than a new scan a page may be.
const Life = time.Second

// Cache holds the latest scan. Its zero value is empty, and its methods may be called concurrently.
type Cache[T any] struct {
	mu      sync.Mutex
	scan    *T
	expires time.Time
	forget  *time.Timer // frees the memory of an expired scan
}

// Load returns the scan, or nil if there is none or it has expired.
func (c *Cache[T]) Load() *T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !time.Now().Before(c.expires) {
		c.scan = nil
	}
	return c.scan
}

// Store replaces the scan. With nil, it empties the cache.
func (c *Cache[T]) Store(scan *T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scan = scan
	c.expires = time.Now().Add(Life)

	if c.forget != nil {
		c.forget.Stop()
	}
	if scan != nil {
		c.forget = time.AfterFunc(Life, func() { c.Load() })
	}
}
