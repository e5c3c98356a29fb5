// Package failover decides when the leadership moves, and to which voter. It sees its node only through an [Env], so
// its tests need no Raft instance, network or disk.
//
//	Sample      -> ProgressWatch -+
//	Measurement -> SpeedWatch ----+-> Handovers -> Transfers -> TimeoutNow, or else the term ends locally
//	no answers  -> QuorumWatch -> the term ends locally
//	a closed connection -> CrashDetector -+
//	no heartbeat        -> ElectionTimer -+-> an election
//
// Everything here is advisory: a wrong decision causes or delays an election, and Raft decides who wins it. What safety
// depends on, such as the Takeover and the outcome of a proposal, belongs in packages cluster and replica.
//
// # Rules
//
// The rules have the same names in docs/internals/architecture.md. Each has a test of that name, like TestRuleCutOff.
//
// If another voter could take over, a leader steps down in these cases:
//
//   - stalled: it commits nothing.
//   - cut off: its heartbeats reach a quorum, but full packets do not.
//   - stranded: its clients keep asking the followers for it.
//   - slow: a follower would commit several times faster. Package health weighs the measurements.
//   - resign: it cannot serve without a new epoch.
//
// A leader also steps down in this case, whether or not another voter could take over:
//
//   - check quorum: no quorum answers it. Raft checks that too, but not while its main loop waits for the disk.
//
// These rules keep the leadership from returning to it:
//
//   - abstain: after it was stuck or its transfer has failed, it stays out of the election.
//   - pause: after a handover, it is avoided as a successor.
//
// These make the followers replace a lost leader sooner than Raft would:
//
//   - crash: campaign at once if a quorum has seen the leader's process die.
//   - silence: campaign as soon as the heartbeat timeout expires.
//   - suspect: from then on, vote as if there were no leader.
//   - suspend: do not time out an election whose votes are being saved.
//
// The remaining rules act on a single RPC or write, and stand beside it: higher term, yield, support and ask again in
// package transport, and atomic vote in package storage. The transport also carries out abstain and suspect, and
// triggers suspend.
package failover
