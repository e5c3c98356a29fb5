//go:build unix

// Package supervise runs a command while a lock is held, and terminates it before the lock can be
// granted to another client. It implements "holdfast lock".
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// # Deadlines
//
// The command gets SIGTERM when the lock is lost or shortly before the client-side lease deadline,
// and SIGKILL after Command.KillAfter or just before that deadline, whichever comes first; see
// [Lead]. It is not started if a termination signal is pending or the lease is already that short.
// Command.AtMost starts the same sequence while the lock is still held and renewed.
//
// # Process groups
//
// The command runs in its own process group, and signals go to the whole group, not only to the
// shell that leads it. timeout(1) and interactive shells create further groups. On Linux the
// supervisor finds those through /proc and signals them too. If the command dies of a signal, [Run]
// returns only when all of its groups are gone, because a shell dies immediately while its child
// may still need the lock to clean up.
//
// # Launchers
//
// A launcher such as yarn 1 exits with a code as soon as it gets a termination signal, while its child
// still shuts down. [Run] then waits for the command's groups until half of Command.KillAfter after
// the last signal, or after the exit if Ctrl-C was typed. Command.AtMost or the loss of the lock ends the
// wait. So does a further termination signal, except in the wait's first 500 ms: timeout(1) sends two for
// one stop. Neither the supervisor nor the watchdog signals those processes, because the command's signal
// handler may have started one as a service.
//
// # Retried commands
//
// With Command.Retried, a run has failed unless the command exits with 0 and was not told to stop. After
// a failure, [Run] waits for the command's groups in the same way. Result.Stopped then covers the
// watchdog's SIGTERM, and every termination signal that was sent to the supervisor before the command
// exited. A signal that others send only to the command or its group does not count, except for Ctrl-C:
// successful scripts end their helpers with "kill 0".
//
// # Mixed kill mode
//
// With Command.MixedKill, the signals of [Caught] and the supervisor's SIGTERM go only to the command's first
// process, so that the master of a pool can let its workers finish. SIGINT and SIGQUIT still go to the group
// while the supervisor is in the terminal's foreground, or is nested in another one on a terminal. Job control,
// SIGKILL and the watchdog's SIGTERM go to all.
//
// The first process may not stop the others. When it exits after a termination signal, even with a code, those
// that have missed the signal therefore get it, and [Run] waits for them as if the command had died of it. Spared
// workers can go on creating groups, so the scans of the supervisor and the watchdog also cover the descendants of
// every member of the groups, and orphans in the same session.
//
// # Watchdog
//
// A supervisor that is killed or suspended can neither renew the lock nor terminate the command. A
// second process, the watchdog ([Leash]), therefore leads the command's group and receives the
// deadline after each renewal. It terminates the command when the deadline passes or the supervisor
// dies. Deadlines use CLOCK_BOOTTIME on Linux. If clock_gettime is denied, both processes fall back
// to Go's monotonic clock. The watchdog then misses a suspension of the machine, but a running
// supervisor still detects it through [Lock]. A command that exits after the watchdog's SIGTERM counts as
// terminated, even if the supervisor has resumed in time to renew the lease. If the watchdog is gone by then, the
// command counts as terminated if that SIGTERM was due, although it may have completed.
//
// # Job control
//
// Ctrl-Z stops the command first and then the supervisor, so the command never keeps running while
// renewals are stopped. After "fg" the supervisor checks the lease before it continues the command.
//
// # Limits
//
// Four kinds of process keep running without the lock: one that leaves both its group and its
// parent, as daemons do, or with Command.Retried or Command.MixedKill both its session and its parent; one of
// another user; one that a server starts for the command, as behind ssh; and one that the command leaves in the
// background when it exits with a code (but see "Launchers" and "Mixed kill mode"), or with Command.Retried when
// it succeeds. An orphan in a new group is found only by its environment, so one that has cleared that is missed too.
package supervise
