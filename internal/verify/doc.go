// Package verify records what the clients of a lock service asked and were told, and checks whether a
// correct service could have answered that way. It needs no access to the servers and does not depend
// on package testing: both the fault tests and "holdfast drill" use it.
//
// [RunWorkload] runs randomized clients of exclusive locks, semaphores and read/write locks, which add
// their operations to a [Recorder]. [All] checks the resulting [History]:
//
//   - [Linear]: the operations on each key are linearizable, and no lease or delayed release ends early.
//   - [Tokens]: fencing tokens are unique and increase in grant order, across all keys.
//   - [FIFO]: waiters are granted a key in queue order, and no acquire barges past one.
//   - [Exclusive]: the clients that consider their lease on one key valid at the same time never exceed
//     the smallest limit among them and never share a slot, so a writer never overlaps a reader.
//   - [Fenced]: a resource that checks tokens rejects stale reads and writes, and never a holder's.
//   - [Answered]: every request gets a reply, or its session ends, in time.
//   - [Late]: a waiter gets the key soon after there is room for it.
//   - [Recovered]: the service grants locks again soon after the last fault.
//
// [Log] additionally compares the history with the committed Raft log. [Cover] counts the events in a
// history, so that a test can reject a run that exercised too little.
package verify
