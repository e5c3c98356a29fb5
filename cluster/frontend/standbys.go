package frontend

import "math/rand/v2"

// standbyIndex lists the subscribed sessions of each source host, and those of allHosts. A follower at a session limit
// looks for one at every accept, which must not take longer with more sessions. Server.mu guards it.
type standbyIndex map[string][]*session

// standbyPlaces are a session's positions in the list of its host and in that of allHosts, if it is listed.
type standbyPlaces [2]int32

func (index standbyIndex) add(s *session) {
	for i, key := range s.limitKeys() {
		s.standbyAt[i] = int32(len(index[key]))
		index[key] = append(index[key], s)
	}
}

// remove moves the last session of each list to the place of s. It does nothing if s is not listed.
func (index standbyIndex) remove(s *session) {
	for i, key := range s.limitKeys() {
		list := index[key]
		at := s.standbyAt[i]
		if int(at) >= len(list) || list[at] != s {
			return
		}
		last := len(list) - 1
		list[at] = list[last]
		list[at].standbyAt[i] = at
		list[last] = nil
		index[key] = list[:last]
		if last == 0 {
			delete(index, key)
		}
	}
}

// findIdle returns an idle session of host, or nil if a sample has none. A follower answers at once, so few of its
// sessions are busy. The sample starts at a random place, so that those few cannot hide the others for good.
func (index standbyIndex) findIdle(host string) *session {
	list := index[host]
	if len(list) == 0 {
		return nil
	}
	start := rand.N(len(list))
	for i := range min(len(list), evictionSample) {
		if s := list[(start+i)%len(list)]; s.isIdle() {
			return s
		}
	}
	return nil
}

// subscribe records that a session's hello has asked for announcements. The session's reader calls it at most once.
func (s *Server) subscribe(sess *session) {
	sess.subscribed.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, registered := s.sessions[sess]; registered { // a gateway's call is not, and would never be removed
		s.standbys.add(sess)
	}
}

// evictStandby closes a standby session of host, which may be allHosts, and reports whether it has found one. The
// caller holds s.mu.
func (s *Server) evictStandby(host string) bool {
	if s.stats.leading.Load() {
		return false
	}
	sess := s.standbys.findIdle(host)
	if sess == nil {
		return false
	}
	s.stats.rejected.Add(1)
	s.standbys.remove(sess)
	s.pools.remove(sess)
	sess.abort()
	return true
}
