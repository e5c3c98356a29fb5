package frontend

// Most keys that are asked for were asked for a moment ago: a release follows its acquire, and the next
// acquire that. So the latest states stay when their keys are idle, and such a request allocates nothing.
// Only the room is used again, and for the same key: what an idle state predicts is never believed.

// keptKeys is how many stay: some 3 MB with the longest keys.
const keptKeys = 4096

// recentKeys are the states that were made last.
type recentKeys struct {
	ring   []*keyState
	oldest int
}

// add takes a state in, and returns the one that has to go for it, if any.
func (r *recentKeys) add(k *keyState) (out *keyState) {
	out, r.ring[r.oldest] = r.ring[r.oldest], k
	r.oldest = (r.oldest + 1) % len(r.ring)
	k.recent = true
	if out != nil {
		out.recent = false
	}
	return out
}

// intern returns the key of a request as a string that may be kept.
func (q *sequencer) intern(key []byte) string {
	if k := q.keys[string(key)]; k != nil {
		return k.key
	}
	return string(key)
}

// state returns the key's state; that of an idle key says what the table has.
func (q *sequencer) state(key string) *keyState {
	k := q.keys[key]
	if k == nil {
		k = &keyState{key: key}
		q.keys[key] = k
		if out := q.recent.add(k); out != nil {
			q.drop(out)
		}
	}
	if k.idle() {
		q.predict(k)
	}
	return k
}

// drop forgets a state that is idle and not recent. It may have gone before, and its key have another.
func (q *sequencer) drop(k *keyState) {
	if k.idle() && !k.recent && q.keys[k.key] == k {
		delete(q.keys, k.key)
	}
}
