package fsm

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// script generates a random log: mostly valid operations, leader changes, restores, and entries from
// deposed leaders.
type script struct {
	rnd      *rand.Rand
	table    *Table // has applied every entry so far
	keys     int
	extended bool   // use the extended operations too
	old      uint64 // the previous epoch
	staged   uint64 // grants staged in this epoch
}

func (s *script) entry(index uint64) *Entry {
	epoch := s.table.Epoch()
	if epoch == 0 || s.rnd.IntN(50) == 0 {
		to := &Takeover{NodeID: fmt.Sprintf("n%d", s.rnd.IntN(5)), ClientAddr: "c", AdminAddr: "a", ClusterID: [16]byte{byte(index)}}
		if s.rnd.IntN(3) == 0 {
			to.TokenFloor = s.table.LastToken() + s.rnd.Uint64N(1000)
		}
		to.Staged = oneOf(s, s.staged, s.staged, 0)
		s.old, s.staged = epoch, 0
		return &Entry{Ops: []Op{{Kind: KindTakeover, Takeover: to}}}
	}
	e := &Entry{Epoch: epoch, Stamp: s.table.Clock() + time.Duration(s.rnd.IntN(8))*250*time.Millisecond}
	key := s.key()
	switch s.rnd.IntN(200) / 10 {
	case 0:
		e.Epoch = s.old
		e.Stamp += time.Hour
	case 1:
		e.Stamp -= min(e.Stamp, time.Second) // a clock that has fallen behind
	case 2:
		e.Stamp += time.Duration(s.rnd.IntN(1000))
	case 3:
		if s.rnd.IntN(10) == 0 {
			return s.stage(e)
		}
	case 4: // the head of a queue
		for range s.rnd.IntN(8) {
			e.Ops = append(e.Ops, s.op(KindGrant, key))
		}
	case 5:
		e.Ops = append(e.Ops, Op{Kind: KindPause, Delay: oneOf(s, 0, time.Second, time.Minute)})
	}
	for range s.rnd.IntN(4) + 1 {
		kind := oneOf(s, KindTick, KindGrant, KindGrant, KindRelease, KindKeep, KindExpire, KindExpire)
		if s.extended && s.rnd.IntN(15) == 0 {
			kind = KindBreak
		}
		e.Ops = append(e.Ops, s.op(kind, oneOf(s, key, s.key())))
	}
	return e
}

func oneOf[T any](s *script, choices ...T) T { return choices[s.rnd.IntN(len(choices))] }

func (s *script) key() string { return fmt.Sprintf("k%d", s.rnd.IntN(s.keys)) }

// stage adds the grants of a backup to e. Some of them conflict with each other.
func (s *script) stage(e *Entry) *Entry {
	for range 10 {
		op := s.op(KindGrant, s.key())
		op.Kind, op.Token = KindStage, 1+s.rnd.Uint64N(1<<40)
		op.Slot = s.rnd.Uint32N(min(op.limit(), 5))
		op.Released = s.extended && s.rnd.IntN(5) == 0
		e.Ops = append(e.Ops, op)
		s.staged++
	}
	return e
}

func (s *script) op(kind Kind, key string) Op {
	op := Op{Kind: kind, Key: key}
	switch kind {
	case KindTick:
		return Op{Kind: KindTick}
	case KindGrant:
		op.Owner, op.Label, op.Addr = s.rnd.Uint64(), fmt.Sprintf("l%d", s.rnd.IntN(3)), "addr"
	default:
		if holders := s.table.Holders(key, 0, MaxHolders).Grants; len(holders) > 0 {
			op.Token = oneOf(s, holders...).Token
		}
		if s.rnd.IntN(10) == 0 {
			op.Token++
		}
	}
	if kind != KindExpire && kind != KindBreak && s.rnd.IntN(2) == 0 {
		op.Identity = fmt.Sprintf("app%d", s.rnd.IntN(2))
	}
	if op.hasLease() {
		op.Lease = time.Duration(s.rnd.IntN(10)+1) * time.Second
	}
	if s.extended {
		s.extend(&op)
	}
	return op
}

func (s *script) extend(op *Op) {
	extra := oneOf(s, 0, 0, time.Millisecond, 250*time.Millisecond, 5*time.Second)
	if s.rnd.IntN(100) == 0 {
		extra = time.Duration(s.rnd.Int64N(int64(23*time.Hour/time.Millisecond))) * time.Millisecond
	}
	switch op.Kind {
	case KindGrant:
		op.Limit = oneOf[uint32](s, 0, 1, 2, 3, 6, MaxLimit, Unlimited, Unlimited, Unlimited)
		op.Value = oneOf(s, "", "", "db1", "db2:5432")
		op.Lease += extra
	case KindKeep:
		op.Lease += extra
	case KindRelease:
		op.Delay = oneOf(s, 0, extra)
	}
}
