package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
)

// Audience returns the server's record of its recent clients, from which package cluster learns that a leader has
// lost them.
func (s *Server) Audience() *audience.Tracker { return &s.audience }

// reachability is what the sequencer has told the audience.Tracker of a session.
type reachability struct {
	client audience.Client
	next   time.Duration // monotonic: when to report it again; 0 before its first request
}

// reportRequests records that a session has sent requests.
func (s *Server) reportRequests(sess *session) {
	p := &sess.reachability
	q := s.q
	if q.mono < p.next {
		return
	}
	first := p.next == 0
	p.next = q.mono + audience.Resolution
	if first {
		p.client = audience.Identify(sess.addr, *sess.label.Load())
	}
	switch {
	case q.leading:
		s.audience.Heard(p.client, q.epoch)
		if _, isCall := sess.conn.(*callConn); isCall { // it ends with its reply, without a call of reportSessionEnd
			s.audience.Closed(p.client, q.epoch)
		}
	case !first || !sess.subscribed.Load(): // a client that has a leader opens standby sessions too
		s.audience.Redirected(p.client, q.table.Epoch())
	}
}

// reportSessionEnd records that a session has ended.
func (s *Server) reportSessionEnd(sess *session) {
	if s.q.leading && sess.reachability.next != 0 {
		s.audience.Closed(sess.reachability.client, s.q.epoch)
	}
}
