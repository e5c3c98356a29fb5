package fsm

import "time"

// deadlineHeap is a 4-ary min-heap of the non-empty shards, ordered by earliest deadline. Four
// children per node keep the heap shallow and its comparisons within few cache lines.
type deadlineHeap []*shard

func (h deadlineHeap) less(i, j int) bool { return h[i].deadline < h[j].deadline }

func (h deadlineHeap) set(i int, sh *shard) {
	h[i] = sh
	sh.pos = uint32(i)
}

func (h *deadlineHeap) push(sh *shard) {
	*h = append(*h, sh)
	h.set(len(*h)-1, sh)
	h.up(len(*h) - 1)
}

// update inserts, moves or removes sh after its deadline has changed from old.
func (h *deadlineHeap) update(sh *shard, old time.Duration) {
	switch {
	case sh.deadline == old:
	case old == noDeadline:
		h.push(sh)
	case sh.deadline == noDeadline:
		h.remove(sh)
	default:
		h.fix(int(sh.pos))
	}
}

func (h *deadlineHeap) remove(sh *shard) {
	i := int(sh.pos)
	last := len(*h) - 1
	if i != last {
		h.set(i, (*h)[last])
	}
	(*h)[last] = nil
	*h = (*h)[:last]
	if i != last {
		h.fix(i)
	}
}

func (h *deadlineHeap) fix(i int) {
	if !h.down(i) {
		h.up(i)
	}
}

func (h deadlineHeap) up(i int) {
	for i > 0 {
		p := (i - 1) / 4
		if !h.less(i, p) {
			return
		}
		a := h[i]
		b := h[p]
		h.set(p, a)
		h.set(i, b)
		i = p
	}
}

func (h deadlineHeap) down(i int) bool {
	start := i
	for {
		first := 4*i + 1
		best := i
		for c := first; c < min(first+4, len(h)); c++ {
			if h.less(c, best) {
				best = c
			}
		}
		if best == i {
			return i != start
		}
		a := h[i]
		b := h[best]
		h.set(best, a)
		h.set(i, b)
		i = best
	}
}

// due calls f for each shard in the subtree at i whose deadline is at or before now, until f returns
// false. It skips subtrees whose root has a later deadline.
func (h deadlineHeap) due(i int, now time.Duration, f func(*shard) bool) bool {
	if i >= len(h) || h[i].deadline > now {
		return true
	}
	if !f(h[i]) {
		return false
	}
	for c := 4*i + 1; c <= 4*i+4; c++ {
		if !h.due(c, now, f) {
			return false
		}
	}
	return true
}
