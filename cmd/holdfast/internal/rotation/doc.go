// Package rotation makes each voter the leader in turn, and checks that the cluster's own clients follow. It is
// "holdfast leader transfer --each", and the first step of a production drill.
//
//	check the cluster -> learn which grants renew -> for each voter, the first leader last:
//	    transfer -> the grants renew    -> check its advertised addresses
//	             -> a grant is overdue  -> retreat -> its holder is alive: the voter fails; if not, try again without it
//	             -> the voter hands over -> retreat -> for slowness: a note; for another reason: the voter fails
//
// # Invariants
//
//  1. No request goes to a voter's client port until the grants have renewed under it. A leader that serves any client
//     turns off the rule "stranded" (see cluster/internal/failover), which saves the jobs if this process dies.
//  2. Whatever goes wrong while an untested voter leads, the leadership moves first, and the cause is sought afterwards.
//     That includes an interrupt and a leader whose locks cannot be read.
//  3. Only admin ports that accept changes from here are used, so that every transfer can be undone.
//  4. A voter fails only on evidence against it. Anything else that ends its turn is an error.
package rotation
