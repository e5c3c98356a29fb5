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

// reportRequests tells the audience.Tracker that a session has sent requests, at most once per audience.Resolution.
func (s *Server) reportRequests(sess *session) {
	state := &sess.reachability
	q := s.q
	if q.mono < state.next {
		return
	}

	first := state.next == 0
	state.next = q.mono + audience.Resolution
	if first {
		state.client = audience.Identify(sess.addr, *sess.label.Load())
	}

	switch {
	case q.leading:
		s.audience.Heard(state.client, q.epoch)
		// A gateway's call ends with its reply, and Server.sessionEnded then skips reportSessionEnd.
		if _, isCall := sess.conn.(*callConn); isCall {
			s.audience.Closed(state.client, q.epoch)
		}
	case first && sess.subscribed.Load():
		// Opening a standby session is no sign of a search: a client that has a leader does that too.
	default:
		s.audience.Redirected(state.client, q.table.Epoch())
	}
}

// reportSessionEnd tells a leader's audience.Tracker that a session which had sent requests has ended.
func (s *Server) reportSessionEnd(sess *session) {
	if s.q.leading && sess.reachability.next != 0 {
		s.audience.Closed(sess.reachability.client, s.q.epoch)
	}
}
