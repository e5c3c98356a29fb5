package client

import (
	crand "crypto/rand"
	"encoding/binary"
	"math/rand/v2"
)

// newOwner returns the owner of a request other than an acquire. It only matches the reply to the request, so
// it does not matter if another process uses the same one. The lowest bit is set to rule out 0, which marks a call
// without an owner, and is the owner in the refusal of a whole session.
func newOwner() uint64 { return rand.Uint64() | 1 }

// acquireOwners provides the owners of the acquire attempts in one write. The client releases a grant that it finds
// under such an owner, so no other process may ever use it. Processes that are restored from one memory image repeat
// every counter, pool and generator in that image, so the owners are read from the kernel, and those that the write
// does not use are discarded with it. One read serves up to 32 acquires, because a system call for each would be a
// third of a busy client's CPU time.
type acquireOwners struct {
	buf    [256]byte
	unused int // bytes at the start of buf
}

// next returns a new owner. The write has at most more acquires after this one.
func (a *acquireOwners) next(more int) (owner uint64) {
	// 0 stands for no owner, so it is skipped.
	for owner == 0 {
		if a.unused == 0 {
			a.unused = min(8*(1+more), len(a.buf))
			if b := a.buf[:a.unused]; !readKernelRandom(b) {
				_, _ = crand.Read(b) // never returns an error; it crashes the process instead
			}
		}

		a.unused -= 8
		owner = binary.BigEndian.Uint64(a.buf[a.unused:])
	}
	return owner
}
