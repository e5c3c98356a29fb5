package replicacheck

import (
	"fmt"
	"slices"
	"strings"
)

// outvotedRounds is the number of consecutive rounds in which a quorum must have another hash. Between two rounds the
// other members poll this node, so that they go on reporting the difference after it has stopped.
const outvotedRounds = 2

// updateOutvoted sets Result.Outvoted. It uses only this round's reports, because an earlier verdict does not show that
// its member still runs.
func (c *Comparer) updateOutvoted(r Round) {
	c.result.Outvoted = ""
	nodes, index := opposingQuorum(r, c.reports)
	if nodes == nil {
		c.outvoted = 0
		return
	}

	c.outvoted++
	if c.outvoted >= outvotedRounds {
		c.result.Outvoted = fmt.Sprintf("at index %d, %s share a lock table that differs from this node's (last agreement: %s)",
			index, strings.Join(nodes, ", "), formatAgreement(c.result.LastAgreement))
	}
}

// opposingQuorum finds the newest index at which a quorum of voters of this node's version shares a hash. It returns
// their sorted names and that index, or nil if there is no such index or the hash is this node's too.
func opposingQuorum(r Round, reports map[Member]Report) (nodes []string, index uint64) {
	// This node counts as a voter even if it is none yet, because the leader may be promoting it at this moment.
	voters := len(r.Voters) + 1
	quorum := voters/2 + 1

	for _, own := range slices.Backward(r.Samples) {
		byHash := map[uint64][]string{own.Hash: {r.Self.Node}}
		for _, voter := range r.Voters {
			report := reports[voter]
			for _, sample := range report.Samples {
				if sample.Index == own.Index && report.Version == r.Version {
					byHash[sample.Hash] = append(byHash[sample.Hash], voter.Node)
				}
			}
		}

		if len(byHash[own.Hash]) >= quorum {
			return nil, 0
		}
		for _, group := range byHash {
			if len(group) >= quorum {
				slices.Sort(group)
				return group, own.Index
			}
		}
	}
	return nil, 0
}
