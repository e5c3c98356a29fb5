// Package client is the official Go client of holdfast, a replicated lock
// service.
//
// Open finds the cluster's leader; Acquire waits for a key and returns a Lock
// that renews itself until it is released or lost:
//
//	cl, err := client.Open(ctx, []string{"10.0.0.1:7420", "10.0.0.2:7420", "10.0.0.3:7420"})
//	...
//	lock, err := cl.Acquire(ctx, "nightly-report", client.WithWait(30*time.Second))
//	...
//	defer lock.Release(ctx)
//	err = report(lock.Context(), lock.Token())
//
// Do holds a lock around a function. Campaign elects a leader. Submit starts an
// acquire without waiting, for programs with thousands of them under way.
//
// # What an error means
//
// Every failed acquire is one of three things, told apart by errors.Is:
//
//   - definitely not granted: ErrTimeout, ErrBusy, ErrRefused, ErrUnavailable,
//     ErrClosed, or the context's own error;
//   - ErrIndeterminate: the request may have been received and nobody knows
//     whether it was granted. Do not enter the critical section. The key may
//     stay taken until the lease of that grant ends (Error.TakenUntil); the client
//     tries in the background to give such a grant back at once;
//   - nil: granted, and renewed from now on.
//
// The errors are of type *Error, which says besides what has ended with the call:
// nothing else, its connection, or the client.
//
// # What a lock is worth
//
// The client stops believing in a lock before the servers stop protecting it:
// its end is reckoned from before the request was sent, on a clock that on Linux goes
// on while the machine is suspended. Lost is closed and Context ends at that time, or a quarter
// of a second after the machine or the process has gone on; Err looks at the clock. A virtual machine
// that its host pauses does not notice, as all its clocks stand still, nor do some other systems that
// were suspended. An operator may break a lock, or somebody release it by its token: its holder learns
// that at the next renewal. And no lease can stop a write that has already left. So give Token to what
// the lock protects: it rises with each grant, and a resource that remembers the
// highest token it has seen can turn a late holder away. Package fence does that.
//
// If a sandbox denies clock_gettime, the client falls back to Go's clocks and logs one warning
// (see WithLogger). It then takes a forward step of the wall clock for a suspension, which may end
// locks early, and gives up each lock a tenth of its lease before the end.
//
// A renewal that gets no answer does not lose the lock: it is tried again, through
// whatever leader there is, until the end comes near. Hooks say which of the two it
// is.
//
// All times given to this package are durations; on the wire waits and leases are
// whole seconds, rounded up. A Client and a Lock are safe for any number of
// goroutines. Two acquires of one key through one client exclude each other.
package client
