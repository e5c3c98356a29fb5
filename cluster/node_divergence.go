package cluster

// StopUnlessLeader fails a node whose lock table differs from a quorum's, and marks its data directory, so that it is
// never elected with that table. difference describes the proof.
//
// It does nothing on a leader. A damaged leader may have issued tokens that the others do not know, so its successor would
// give the keys of running jobs to their rivals. An operator must first pause grants.
func (n *Node) StopUnlessLeader(difference string) { n.replica.Divergence().StopOutvoted(difference) }
