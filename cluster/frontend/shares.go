package frontend

// share is one identity's part of a sessionPool.
type share struct {
	sessions map[*session]struct{}
	index    int // in its shareHeap
}

// size returns the number of sessions, which is 0 for a nil share.
func (s *share) size() int {
	if s == nil {
		return 0
	}
	return len(s.sessions)
}

// shareHeap implements heap.Interface, with the largest share first. If every client has its own certificate, there
// are too many identities to compare them all for each new session.
type shareHeap []*share

func (h shareHeap) Len() int           { return len(h) }
func (h shareHeap) Less(i, j int) bool { return h[i].size() > h[j].size() }

func (h shareHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i
	h[j].index = j
}

func (h *shareHeap) Push(x any) {
	s := x.(*share)
	s.index = len(*h)
	*h = append(*h, s)
}

func (h *shareHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return s
}
