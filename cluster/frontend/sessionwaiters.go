package frontend

// maxIdleWaiters is the largest capacity that an empty sessionWaiters retains.
const maxIdleWaiters = 64

// sessionWaiters holds a session's queued acquires and watches. Only a cancel looks them up by owner, so the first
// one builds that index, and it is dropped when the last waiter leaves.
type sessionWaiters struct {
	all     []*waiter
	byOwner map[uint64]*waiter // chained; nil if there is no index
}

func (s *sessionWaiters) add(w *waiter) {
	w.sessionPos, s.all = len(s.all), append(s.all, w)
	if s.byOwner != nil {
		s.index(w)
	}
}

func (s *sessionWaiters) index(w *waiter) {
	if w.nextOwner = s.byOwner[w.owner]; w.nextOwner != nil {
		w.nextOwner.prevOwner = w
	}
	s.byOwner[w.owner] = w
}

func (s *sessionWaiters) remove(w *waiter) {
	last := len(s.all) - 1
	moved := s.all[last]
	s.all[w.sessionPos], moved.sessionPos = moved, w.sessionPos
	s.all[last], s.all = nil, s.all[:last]
	if s.byOwner != nil {
		s.unindex(w)
	}
	if last == 0 {
		if s.byOwner = nil; cap(s.all) > maxIdleWaiters {
			s.all = nil
		}
	}
}

func (s *sessionWaiters) unindex(w *waiter) {
	switch {
	case w.prevOwner != nil:
		w.prevOwner.nextOwner = w.nextOwner
	case w.nextOwner != nil:
		s.byOwner[w.owner] = w.nextOwner
	default:
		delete(s.byOwner, w.owner)
	}
	if w.nextOwner != nil {
		w.nextOwner.prevOwner = w.prevOwner
	}
	w.nextOwner, w.prevOwner = nil, nil
}

// of returns the waiters with this owner.
func (s *sessionWaiters) of(owner uint64) (found []*waiter) {
	if s.byOwner == nil && len(s.all) > 0 {
		s.byOwner = make(map[uint64]*waiter, len(s.all))
		for _, w := range s.all {
			s.index(w)
		}
	}
	for w := s.byOwner[owner]; w != nil; w = w.nextOwner {
		found = append(found, w)
	}
	return found
}
