package cluster

import (
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// yielder has a follower let a leader on the same machine go first. The kernel likes to wake a reader on the core of
// the writer, whom it expects to sleep now. But a follower that has answered goes on to apply an entry, and the commit would
// wait for that.
type yielder struct {
	yield func() // nil = the leader is elsewhere
	last  int    // bytes of entries in the message before: what is applied now, as a rule
	from  time.Time
}

const (
	// worthYielding is the size of entries, in bytes, that take longer to apply than a core to change threads.
	worthYielding = 4 << 10
	// A yield that lasts longer than slowYield has given the core to other work, and the next entry has waited
	// for that. There is none then for yieldRest times as long.
	slowYield = time.Millisecond
	yieldRest = 50
)

func newYielder(leader net.Addr) *yielder {
	if addr, ok := leader.(*net.TCPAddr); ok && addr.IP.IsLoopback() {
		return &yielder{yield: yieldCore}
	}
	return &yielder{}
}

// answered is called when the answer to a message with these entries is written.
func (y *yielder) answered(entries []*raft.Log) {
	if y.yield == nil {
		return
	}
	if begun := time.Now(); y.last >= worthYielding && !begun.Before(y.from) {
		y.yield()
		if took := time.Since(begun); took > slowYield {
			y.from = begun.Add(yieldRest * took)
		}
	}
	y.last = 0
	for _, l := range entries {
		y.last += len(l.Data)
	}
}
