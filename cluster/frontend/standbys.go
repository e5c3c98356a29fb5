package frontend

// standbyIndex holds the subscribed sessions of each source host, and those of allHosts. A follower at a session limit
// looks for one at every accept, which must not take longer with more sessions. Server.mu guards it.
type standbyIndex map[string]map[*session]struct{}

func (index standbyIndex) add(s *session) {
	for _, key := range s.limitKeys() {
		if index[key] == nil {
			index[key] = make(map[*session]struct{})
		}
		index[key][s] = struct{}{}
	}
}

// remove is idempotent.
func (index standbyIndex) remove(s *session) {
	for _, key := range s.limitKeys() {
		delete(index[key], s)
		if len(index[key]) == 0 {
			delete(index, key)
		}
	}
}

// findIdle returns an idle session of host, or nil if a sample has none. A follower answers at once, so few of its
// sessions are busy. A map's order is random, so those few cannot hide the others for good.
func (index standbyIndex) findIdle(host string) *session {
	seen := 0
	for s := range index[host] {
		if s.isIdle() {
			return s
		}
		seen++
		if seen == evictionSample {
			break
		}
	}
	return nil
}

// subscribe records that a registered session's hello has asked for announcements.
func (s *Server) subscribe(sess *session) {
	sess.subscribed.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.standbys.add(sess)
}

// evictStandby closes a standby session of host, which may be allHosts, and reports whether it has found one. The
// caller holds s.mu.
func (s *Server) evictStandby(host string) bool {
	if s.stats.leading.Load() { // a leader's subscribers are its clients, not standbys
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
