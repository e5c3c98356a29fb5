package jobindex

import (
	"iter"
	"slices"
	"sort"
)

// maxBlock is the most jobs in a block of a byKey.
const maxBlock = 128

// byKey holds jobs in the order of their keys, so that a part of a list costs no more than its length. It divides them
// into blocks, none of which is empty, because Apply would otherwise move all jobs for each one that comes or goes.
type byKey struct{ blocks [][]*job }

// find returns where the job with a key is, or would be. There must be a block.
func (s *byKey) find(key string) (block, i int) {
	block = sort.Search(len(s.blocks)-1, func(b int) bool { return s.blocks[b+1][0].Key > key })
	members := s.blocks[block]
	return block, sort.Search(len(members), func(i int) bool { return members[i].Key >= key })
}

func (s *byKey) add(j *job) {
	if len(s.blocks) == 0 {
		s.blocks = [][]*job{{j}}
		return
	}

	b, i := s.find(j.Key)
	members := slices.Insert(s.blocks[b], i, j)
	s.blocks[b] = members
	if len(members) > maxBlock {
		s.blocks = slices.Replace(s.blocks, b, b+1, slices.Clone(members[:maxBlock/2]), slices.Clone(members[maxBlock/2:]))
	}
}

func (s *byKey) remove(j *job) {
	b, i := s.find(j.Key)
	s.blocks[b] = slices.Concat(s.blocks[b][:i], s.blocks[b][i+1:]) // a copy, so that a block's memory shrinks with it
	if len(s.blocks[b]) == 0 {
		s.blocks = slices.Delete(s.blocks, b, b+1)
	}
}

// from yields the jobs whose keys do not sort before key.
func (s *byKey) from(key string) iter.Seq[*job] {
	return func(yield func(*job) bool) {
		if len(s.blocks) == 0 {
			return
		}

		b, skipped := s.find(key)
		for _, members := range s.blocks[b:] {
			for _, j := range members[skipped:] {
				if !yield(j) {
					return
				}
			}
			skipped = 0
		}
	}
}
