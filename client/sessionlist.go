package client

import (
	"slices"

	"github.com/holdfast-lock/holdfast/wire"
)

// sessionList is a client's open sessions. Guarded by Client.mu.
type sessionList []*session

// anyUsable reports whether any session accepts new calls.
func (l sessionList) anyUsable() bool { return slices.ContainsFunc(l, (*session).usable) }

// usableAt reports whether a session that was dialed at t accepts new calls.
func (l sessionList) usableAt(t target) bool {
	return slices.ContainsFunc(l, func(s *session) bool { return s.addr == t && s.usable() })
}

// hasStandby reports whether an announcement of the next leader can be expected.
func (l sessionList) hasStandby() bool { return slices.ContainsFunc(l, (*session).standsBy) }

// subscribesTo reports whether there is a healthy, subscribed session with node.
func (l sessionList) subscribesTo(node uint64) bool {
	return slices.ContainsFunc(l, func(s *session) bool {
		return s.subscribed && s.term.node == node && !s.draining && !s.suspected
	})
}

// probeEpochMask selects the bits of an epoch that fit into the owner of a probe.
const probeEpochMask = 0xffff

// probeOwner returns the owner for the ping of a handshake. It names the epoch of a silent leader, so that a follower
// answers once it knows another, and need not be polled.
func (l sessionList) probeOwner() uint64 {
	for _, s := range l {
		silentLeader := s.suspected && !s.standby
		if silentLeader && !l.anyUsable() {
			return wire.ProbeOwner | s.term.epoch&probeEpochMask
		}
	}
	return wire.ProbeOwner
}
