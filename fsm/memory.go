package fsm

import (
	"encoding/binary"
	"maps"
)

// The table counts the memory of its grants, so that a leader can keep it within a budget. The count is an upper
// bound for the heap, apart from about 30 MiB at most for the shards' spare capacity and for idle holders. It is
// not replicated state, and Apply never acts on it. Only a grant can raise it noticeably; a renewal cannot.

const (
	rowBytes    = 64  // a grant's columns, with spare capacity
	holderBytes = 112 // a holder and its entry in memory.holders
	// maxIdleHolderBytes bounds the holders without grants that are kept for their clients' next acquire.
	maxIdleHolderBytes = 4 << 20
)

// textBytes returns the memory for n bytes of text, with spare capacity.
func textBytes(n int) int { return n + n/4 }

// Usage is what the grants of one identity take up. Bytes omits the indexes of keys with several holders, which
// belong to no one identity.
type Usage struct{ Grants, Bytes int }

// Bytes returns the memory that the grants take.
func (t *Table) Bytes() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.memory.bytes
}

// Usage returns the share of an identity. It is zero for the empty identity.
func (t *Table) Usage(identity string) Usage {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.memory.usage[identity]
}

// GrantBytes returns how much a grant operation adds to [Table.Bytes], if it shares nothing with other grants.
// The index of a key with several holders grows in steps, so for a shared grant this is an average.
func (op *Op) GrantBytes() int {
	n := rowBytes + textBytes(len(op.Key)) +
		holderBytes + textBytes(holderHeader+len(op.Label)+len(op.Addr)+len(op.Identity)+len(op.Value))
	if op.Limit > 1 {
		n += groupBytes + textBytes(len(op.Key))
	}
	return n
}

// memory counts the memory of a Table's grants, and interns their holders.
type memory struct {
	bytes int
	usage map[string]Usage // by identity

	holders   shrinkingMap[*holder] // by text
	last      *holder               // the latest result of intern
	scratch   []byte                // intern's buffer
	idle      []*holder             // those that were created or lost their last grant since the last sweep; see markIdle
	idleBytes int                   // their total size
}

func (h *holder) bytes() int { return holderBytes + textBytes(len(h.text)) }

// count adds a grant of key to the totals if delta is 1, and removes it if delta is -1.
func (t *Table) count(key string, h *holder, delta int) {
	s := &t.state
	m := &t.memory
	s.grants += delta
	s.valueBytes += delta * len(h.value())

	// A holder is shared, so its memory is added with its first grant and subtracted with its last.
	bytes := rowBytes + textBytes(len(key))
	wasUnused := h.grants == 0
	h.grants += int32(delta)
	isUnused := h.grants == 0
	if wasUnused || isUnused {
		bytes += h.bytes()
	}
	if isUnused {
		m.markIdle(h)
	}
	m.bytes += delta * bytes

	identity := h.identity()
	if identity == "" {
		return
	}
	s.withIdentity += delta
	if u := m.usage[identity]; u.Grants+delta == 0 {
		delete(m.usage, identity)
	} else {
		m.usage[identity] = Usage{u.Grants + delta, u.Bytes + delta*bytes}
	}
}

// intern returns the shared holder that a grant or stage operation describes.
func (m *memory) intern(op *Op) *holder {
	// Build holder.text in the reused buffer, so that finding an existing holder allocates nothing.
	text := binary.BigEndian.AppendUint32(m.scratch[:0], op.limit())
	var ends [3]uint16
	end := holderHeader
	for i, field := range [...]string{op.Label, op.Addr, op.Identity} {
		end += len(field)
		ends[i] = uint16(end)
		text = binary.BigEndian.AppendUint16(text, uint16(end))
	}
	text = append(text, op.Label...)
	text = append(text, op.Addr...)
	text = append(text, op.Identity...)
	text = append(text, op.Value...)
	m.scratch = text

	// A run of grants for one client needs no map lookup.
	if m.last != nil && m.last.text == string(text) {
		return m.last
	}

	m.last = m.holders.m[string(text)]
	if m.last == nil {
		m.last = &holder{text: string(text), ends: ends, limit: op.limit()}
		m.markIdle(m.last) // a staged grant may never be committed
		m.holders.put(m.last.text, m.last)
	}
	return m.last
}

// markIdle lists a holder for the next sweep. If the list is full, it first sweeps it: the holders that still have no
// grant leave m.holders. A holder that is swept stays valid, but is no longer shared.
func (m *memory) markIdle(h *holder) {
	if h.idle {
		return
	}

	if m.idleBytes > maxIdleHolderBytes {
		for _, old := range m.idle {
			old.idle = false
			// If old was swept before, the map may have a newer holder with the same text, which must stay.
			if old.grants == 0 && m.holders.m[old.text] == old {
				m.holders.delete(old.text)
			}
		}
		m.idle = nil
		m.idleBytes = 0
	}

	h.idle = true
	m.idle = append(m.idle, h)
	m.idleBytes += h.bytes()
}

// shrinkingMap is a map that gives memory back, which Go's maps never do. Read it through m.
type shrinkingMap[V any] struct {
	m    map[string]V
	peak int // the highest len(m) since m was made
}

func (s *shrinkingMap[V]) put(key string, v V) {
	if s.m == nil {
		s.m = make(map[string]V)
	}
	s.m[key] = v
	s.peak = max(s.peak, len(s.m))
}

func (s *shrinkingMap[V]) delete(key string) {
	delete(s.m, key)

	oversized := s.peak > 4*len(s.m)+1024
	if oversized {
		smaller := make(map[string]V, len(s.m))
		maps.Copy(smaller, s.m)
		s.m = smaller
		s.peak = len(smaller)
	}
}
