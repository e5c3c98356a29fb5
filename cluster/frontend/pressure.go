package frontend

import (
	"maps"
	"net"
	"runtime"
	"runtime/metrics"
	"slices"
	"time"
)

// What a connection takes depends on its traffic and on TLS, so connections are not in the memory budget. Instead,
// their buffers are small while they are many: see Server.congested and outbox.recycle. The server then also watches
// the process. When the garbage collector cannot keep it under Config.MemoryLimit, it closes connections of the
// addresses that have the most, and admits no more from those until there is room. That ends no lease.

const (
	// safeSessions is the number of sessions that the server always admits and keeps.
	safeSessions = 1000
	// Above maxUnhandled requests, a session reads congestedChunk at a time.
	maxUnhandled, congestedChunk = 32 << 10, 8
	// pressurePoll is how often memory is checked while there are more than safeSessions.
	pressurePoll = 100 * time.Millisecond
	// The percentages of MemoryLimit above which sessions are closed, and below which new ones are admitted again.
	pressureHigh, pressureLow = 80, 70
)

// pressure is the state of the response to a shortage of memory. It is guarded by Server.mu.
type pressure struct {
	watching bool // watchMemory is running
	perHost  int  // the lowered limit of sessions from one address, or 0
}

// liveMemory returns the size of the heap after the latest collection, and of the stacks. If fresh is set, it
// collects first.
func liveMemory(fresh bool) int {
	if fresh {
		runtime.GC()
	}
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return int(samples[0].Value.Uint64() + samples[1].Value.Uint64())
}

// congested reports whether so many requests wait for the sequencer that sessions must read few at a time.
// Otherwise each blocked session would hold a whole batch.
func (s *Server) congested() bool { return s.unhandled.Load() > maxUnhandled }

// shedsHost reports whether memory is too short for another session from conn's address. The caller holds s.mu.
func (s *Server) shedsHost(conn net.Conn) bool {
	return s.pressure.perHost > 0 && s.hosts.Add(conn, 0) >= s.pressure.perHost // adding 0 reads the count
}

// noteSessions starts watchMemory if it is needed. The caller holds s.mu.
func (s *Server) noteSessions() {
	if s.cfg.MemoryLimit > 0 && len(s.sessions) > safeSessions && !s.pressure.watching {
		s.pressure.watching = true
		s.replyBudget.manySessions.Store(true)
		go s.watchMemory()
	}
}

// watchMemory runs until the sessions are few again.
func (s *Server) watchMemory() {
	lowered := false // the limit per address
	for watching := true; watching; {
		// While the limit is lowered, each check runs a collection, because an idle process would not notice that
		// memory has been freed. Such checks are less frequent.
		pause := pressurePoll
		if lowered {
			pause *= 5
		}
		select {
		case <-time.After(pause):
		case <-s.stop:
			return
		}

		lowered, watching = s.adjustHostLimit(s.cfg.liveMemory(lowered))
	}
}

// adjustHostLimit adjusts the limit per address to the memory in use, and closes the sessions above it.
func (s *Server) adjustHostLimit(inUse int) (lowered, watching bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := &s.pressure
	percent := inUse / max(s.cfg.MemoryLimit/100, 1)
	switch {
	case len(s.sessions) < safeSessions:
		*p = pressure{}
		s.replyBudget.manySessions.Store(false)
	case percent >= pressureHigh:
		if closed := s.closeBusiest(); closed > 0 {
			s.log.Warn("the node is short of memory; closed connections of the addresses that have the most",
				"closed", closed, "per_address", p.perHost, "bytes", inUse, "limit", s.cfg.MemoryLimit)
		}
	case percent < pressureLow:
		p.perHost = 0
	}
	return p.perHost > 0, p.watching
}

// closeBusiest aborts up to a quarter of the open sessions, each time one of the address that has the most left,
// and lowers the limit per address to match. The caller holds s.mu.
func (s *Server) closeBusiest() (closed int) {
	// Number the sessions of each address. Closing in descending order of that number evens out the addresses.
	rank := make(map[*session]int, len(s.sessions))
	perHost := make(map[string]int)
	for sess := range s.sessions {
		if !sess.isClosing() {
			host, _, _ := net.SplitHostPort(sess.addr)
			perHost[host]++
			rank[sess] = perHost[host]
		}
	}

	closed = max(min(len(rank)/4, len(rank)-safeSessions), 0)
	byRank := slices.SortedFunc(maps.Keys(rank), func(a, b *session) int { return rank[b] - rank[a] })
	for _, sess := range byRank[:closed] {
		s.pressure.perHost = max(rank[sess]-1, 1)
		s.stats.rejected.Add(1)
		s.noteTurnedAway(memoryLimit)
		sess.abort()
	}
	return closed
}
