package client

import (
	crand "crypto/rand"
	"encoding/binary"
	"sync"
	"sync/atomic"
)

// Owner numbers match replies to requests and let a later query recognize the client's own grant. They must
// not repeat within a process and should not collide between processes.
var owners struct {
	seed  sync.Once
	key   uint64
	count atomic.Uint64
}

// newOwner returns a non-zero number that is unique within this process. It passes a counter through a
// keyed bijection, so distinct counts give distinct owners, and processes with different keys do not step
// through the same range.
func newOwner() uint64 {
	owners.seed.Do(func() {
		var b [16]byte
		_, _ = crand.Read(b[:]) // never returns an error; it crashes the process instead
		owners.key = binary.BigEndian.Uint64(b[:8])
		owners.count.Store(binary.BigEndian.Uint64(b[8:]))
	})
	for {
		if o := mix(owners.count.Add(1) ^ owners.key); o != 0 {
			return o
		}
	}
}

// mix is the SplitMix64 finalizer. Each step is invertible, so it is a bijection.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
