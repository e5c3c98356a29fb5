// Package rotation makes each voter the leader in turn, and checks that the cluster's own clients follow. It is
// "holdfast leader transfer --each", and the first step of a production drill.
//
//	check the cluster -> learn which holders are steady -> compare the settings -> for each fit voter, the first leader last:
//	    transfer -> the holders with a schedule renew -> check its advertised addresses
//	             -> a steady one is overdue -> retreat -> it resumes its schedule: the voter fails; if not, try again
//	             -> a nearly steady one is overdue -> retreat -> a steady one has yet to follow: try again; if not, clients not tested
//	             -> another holder's lease is nearly over -> retreat -> clients not tested
//	             -> the voter hands over -> retreat -> for slowness: a note; for another reason: the voter fails
//
// The package infers from the renewals whether the clients can reach a voter. The followers' lists of clients cannot replace
// that inference. A job that has only one endpoint is as absent from a follower's list as a job that a firewall keeps out,
// although the first would follow a redirect. And a job that is listed has dialed its own endpoint, so the lists miss a
// wrong advertised address.
//
// # Invariants
//
//  1. No request goes to a voter's client port until the awaited holders have renewed under it. A leader that serves any client
//     turns off the rule "stranded" (see cluster/internal/failover), which saves the jobs if this process dies.
//  2. Whatever goes wrong while an untested voter leads, the leadership moves first, and the cause is sought afterwards.
//     That includes an interrupt and a leader whose locks cannot be read.
//  3. Only admin ports that accept changes from here are used, so that every transfer can be undone.
//  4. A guess is enough for a retreat, but a voter fails only on proof. Anything else leaves it untested, or is an error.
//  5. A voter whose settings would turn away requests that the first leader serves never gets the leadership.
package rotation
