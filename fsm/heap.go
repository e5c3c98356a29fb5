package fsm

import "time"

// deadlineHeap is a 4-ary min-heap of the non-empty shards, ordered by earliest deadline. Four
// children per node keep the heap shallow and its comparisons within few cache lines.
type deadlineHeap []*shard

// heapArity is the number of children of a node. Those of node i start at index heapArity*i + 1.
const heapArity = 4

func (h deadlineHeap) less(i, j int) bool { return h[i].deadline < h[j].deadline }

// set stores sh at index i, and records that in sh so that update can find it.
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
	case old == noDeadline: // it was empty
		h.push(sh)
	case sh.deadline == noDeadline: // it has become empty
		h.remove(sh)
	default:
		h.fix(int(sh.pos))
	}
}

// remove fills the place of sh with the last shard, and then moves that one to where it belongs.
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

// fix restores the heap order after the deadline at index i has changed.
func (h *deadlineHeap) fix(i int) {
	if !h.down(i) {
		h.up(i)
	}
}

// up moves the shard at index i towards the root, past all later deadlines.
func (h deadlineHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / heapArity
		if !h.less(i, parent) {
			return
		}

		rising := h[i]
		sinking := h[parent]
		h.set(parent, rising)
		h.set(i, sinking)
		i = parent
	}
}

// down moves the shard at index i towards the leaves, past all earlier deadlines. It reports whether it moved.
func (h deadlineHeap) down(i int) bool {
	start := i
	for {
		firstChild := heapArity*i + 1
		earliest := i
		for child := firstChild; child < min(firstChild+heapArity, len(h)); child++ {
			if h.less(child, earliest) {
				earliest = child
			}
		}
		if earliest == i {
			return i != start
		}

		sinking := h[i]
		rising := h[earliest]
		h.set(earliest, sinking)
		h.set(i, rising)
		i = earliest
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
	for child := heapArity*i + 1; child <= heapArity*i+heapArity; child++ {
		if !h.due(child, now, f) {
			return false
		}
	}
	return true
}
