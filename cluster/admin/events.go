package admin

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

const (
	sampleEvery = time.Second
	samplesKept = 120
	eventsKept  = 64
	eventsShown = 20
)

// eventLog holds the rates of the last two minutes and the recent events of this process.
type eventLog struct {
	mu     sync.Mutex
	events []adminapi.Event // guarded by mu; oldest first
	grants []uint64
	waits  []uint64
	failed []uint64

	samples int // number of calls of sample
	last    frontend.Stats
	status  cluster.Status
}

func (j *eventLog) add(e adminapi.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.addLocked(e)
}

func (j *eventLog) addLocked(e adminapi.Event) {
	if len(j.events) == eventsKept {
		j.events = slices.Delete(j.events, 0, 1)
	}
	j.events = append(j.events, e)
}

// run samples the node until done is closed.
func (j *eventLog) run(cfg Config, done <-chan struct{}) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()

	for {
		j.sample(time.Now(), cfg.Node.Status(), cfg.Clients.Stats())
		select {
		case <-tick.C:
		case <-done:
			return
		}
	}
}

// sample records one observation and derives rates and events from the previous one.
func (j *eventLog) sample(now time.Time, s cluster.Status, c frontend.Stats) {
	j.mu.Lock()
	defer j.mu.Unlock()

	if j.samples > 0 {
		j.grants = appendSample(j.grants, c.Granted-j.last.Granted)
		j.waits = appendSample(j.waits, c.Queued-j.last.Queued)
		j.failed = appendSample(j.failed, c.Timeouts+c.Busy-j.last.Timeouts-j.last.Busy)
		j.recordChanges(now, s)
	}

	j.samples++
	j.last = c
	j.status = s
}

func appendSample(list []uint64, n uint64) []uint64 {
	if len(list) == samplesKept {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, n)
}

func (j *eventLog) recordChanges(now time.Time, s cluster.Status) {
	was := j.status
	if s.LastHandover != was.LastHandover {
		j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventLeader, Text: s.LastHandover})
	}

	sameLeader := s.LeaderID == was.LeaderID
	newEpoch := s.LeaderID != "" && s.Epoch != was.Epoch
	switch {
	case sameLeader && !newEpoch:
	case s.LeaderID == "":
		j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventLeader, Text: "no leader"})
	case !sameLeader:
		j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventLeader, Text: fmt.Sprintf("%s became leader in term %d", s.LeaderID, s.Term)})
	case was.Epoch != 0 && s.Role == cluster.RoleLeader: // a follower learns the leader's name before its Takeover
		j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventLeader, Text: fmt.Sprintf("%s was re-elected in term %d", s.LeaderID, s.Term)})
	}

	if len(was.Members) == 0 {
		return // the node has just bootstrapped or joined
	}
	for _, m := range s.Members {
		i := slices.IndexFunc(was.Members, func(o cluster.Member) bool { return o.Incarnation == m.Incarnation })
		switch {
		case i < 0 && m.Voter: // it caught up between two samples
			j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventMember, Text: m.NodeID + " was added as a voter"})
		case i < 0:
			j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventMember, Text: m.NodeID + " was added as a non-voter"})
		case m.Voter && !was.Members[i].Voter:
			j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventMember, Text: m.NodeID + " was promoted to voter"})
		}
	}

	for _, m := range was.Members {
		if !slices.ContainsFunc(s.Members, func(o cluster.Member) bool { return o.Incarnation == m.Incarnation }) {
			j.addLocked(adminapi.Event{At: now, Kind: adminapi.EventMember, Text: fmt.Sprintf("%s (%s) was removed", m.NodeID, m.Incarnation)})
		}
	}
}

// read returns the rates and the events, newest first, merged with the given lease expiries.
func (j *eventLog) read(expired []frontend.Lapsed) (adminapi.Rates, []adminapi.Event) {
	j.mu.Lock()
	rates := adminapi.Rates{
		IntervalMS: sampleEvery.Milliseconds(),
		Grants:     slices.Clone(j.grants),
		Waits:      slices.Clone(j.waits),
		Failed:     slices.Clone(j.failed),
	}
	events := slices.Clone(j.events)
	j.mu.Unlock()

	for _, l := range expired {
		events = append(events, adminapi.Event{
			At: l.At, Kind: adminapi.EventExpired, Key: l.Key, Token: fmt.Sprint(l.Token),
			Text: fmt.Sprintf("lease of %s expired (was held by %s)", escape.Text(l.Key), holder(l.Grant)),
		})
	}
	slices.SortStableFunc(events, func(a, b adminapi.Event) int { return b.At.Compare(a.At) })
	return rates, events[:min(len(events), eventsShown)]
}

// maySeeEvent reports whether the identity who, whose keyFilter is visible, may see an event.
func maySeeEvent(e adminapi.Event, who string, visible func(key string) bool) bool {
	switch {
	case e.Key != "" || e.Prefix != "":
		return visible(e.Key + e.Prefix)
	case e.Identity != "": // the break may have hit any key, and only the empty prefix matches the empty key
		return e.Identity == who || visible("")
	}
	return true
}
