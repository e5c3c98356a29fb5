// Package seeded creates lock tables that resist hash flooding. A table assigns each key to a shard by
// its hash. A client that could predict the hash could choose keys that all land in one shard, where
// lookups take linear time. Each table therefore uses its own secret random seed. The seed is
// generated here because package fsm must not use randomness.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
package seeded

import (
	"hash/maphash"

	"github.com/holdfast-lock/holdfast/fsm"
)

// NewTable returns an empty table with a randomly seeded hash function.
func NewTable() *fsm.Table {
	seed := maphash.MakeSeed()
	return fsm.NewTable(func(key string) uint32 { return uint32(maphash.String(seed, key)) })
}
