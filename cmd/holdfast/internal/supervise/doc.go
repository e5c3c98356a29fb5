//go:build unix

// Package supervise runs a command while a lock is held, and terminates it before the lock can be
// granted to another client. It implements "holdfast lock".
//
// # Processes
//
// The supervisor calls [Run], and renews the lease. Its child, the watchdog ([RunWatchdog]), starts the command's
// first process, and is a child subreaper: the kernel makes every orphan of the command its child. The job is
// therefore exactly the watchdog's descendants, and wait(2) says when none is left.
//
// Only the watchdog signals the job. It gets the lease deadline after each renewal, so it ends the job in time even if
// the supervisor is killed or suspended. The supervisor is a subreaper too, and has a copy of the job's state, from
// which it takes over if the watchdog is killed.
//
// The command starts in a new process group that it does not lead. The watchdog joins that group only while the group
// has the terminal, in order to learn of Ctrl-C.
//
// A job decides by the rules below, and reaches the operating system only through the interface kernel. Each rule has
// the name of its function, here and in TestRules. That test and TestRandomJobs run on a simulated kernel, where
// processes fork and exit between any two calls. They check four invariants: no member lives when the lease ends, the
// run does not end while a member lives, no process gets the signal of one stop twice, and no daemon gets a signal.
//
// The rules are frozen. Nothing that the kernel shows tells a job's work from a service that it has started, so the rules
// guess, and each new guess has broken the mirror case of the job that it was made for. Nor can they be fewer: simpler
// contracts had many times as many faults with the jobs of package shapes. A job that they misjudge must be started
// differently, as the guide describes.
//
// # Members and daemons
//
// The run lasts until the job's members have exited. A daemon is no member, and gets no signal either. A fork is a
// child that still runs its parent's program. No rule goes by a program's name, apart from shells, su and runuser.
//
//   - isGone: the run ends when the first process has exited, and a complete listing shows no member.
//   - glance: while the first process is the only child, a poll only checks for a new orphan.
//   - leavesRunning: with [Command.LeaveRunning], it ends as soon as the first process exits by itself.
//   - isDetached: an orphan is a daemon if it has left the session, or ignores SIGHUP although the first process does not.
//   - descendsFromDaemon: a daemon's descendant is a daemon.
//   - helpers: so is an orphan that reads from a pipe or a socket of a daemon or its descendants.
//   - awaitsADaemon: if a daemon's files cannot be listed, a pipe counts as that daemon's if the job has created it, a
//     member sleeps in a read of it, and no member has it open for writing.
//   - factsOf: a process inherits nothing from an earlier one with the same PID.
//   - isBound: a process stays a member if it was one at a stop, or the SIGKILL of the first process has orphaned it.
//   - bindLateOrphans: so does a process that Ctrl-C orphans while the job is listed.
//   - belongsToDaemon: Ctrl-C binds neither a daemon's descendant nor the watchdog of an inner lock.
//   - isWorker: after a failure, a fork that had stayed with its parent for workerAge is a member, as the backends of
//     PostgreSQL must be. That takes an exit code of 129 to 254, or that the fork leads a session, is still in the
//     job's session, or still has the job's output open. A fork that is adopted after a stop, a lost lock or AtMost is
//     no worker, because a trap may have started it.
//
// # Stops
//
// A stop is a SIGTERM, SIGINT, SIGHUP or SIGQUIT for the supervisor. Each process of the job is owed that signal once.
// [KillMode] selects those that get it at once.
//
//   - termTargets: in [KillAuto], SIGTERM goes to the first process and the orphans, so that a master can let its
//     workers finish. It also goes to each shell that catches or ignores it, and to that shell's children, because a
//     shell passes nothing on. The shell directly above any of those gets it too, or it would go on to its next step.
//   - guessesHandlers: if the kernel shows no handlers, as in gVisor, every shell counts as catching SIGTERM, and a stop
//     has the deadlines of a failure.
//   - isLeftToParent: below a program other than a shell, SIGTERM skips a fork, and a child in another group. That
//     does not apply directly below su and runuser, which kill their child after 2 s.
//   - spareSu: those two get no SIGTERM if their child gets and catches one, because they would send it a second.
//   - targets: the other three signals go to all processes that a terminal would reach, and to a shell's steps in
//     other groups.
//   - passOn: a process that was spared gets the signal when it becomes an orphan. So do its new descendants, except
//     those below a process that has had the signal.
//   - wake: a suspended process is continued, so that it can handle the signal.
//   - crossesLock: an inner "holdfast lock" signals its own job, so only SIGKILL and a suspension go past it.
//   - isRepeat: the same signal within sameStopWindow is no new stop.
//   - giveUpIfStuck: the run ends without a release if a process outlasts its SIGKILL by waitAfterKill.
//   - awaitOtherUsers: while the lock is held, the run goes on for a member that may not be signaled.
//
// # Reports
//
//   - isComplete: the command's work is done if it has exited with 0 before AtMost, and there was no stop.
//   - nameDaemons: with [Command.Quiet], a daemon that has left the session is named only after a failure, a lost lock
//     or AtMost.
//   - nameLeftovers: with [Command.Quiet], leftovers are named only after a minute.
//   - nameDenied: the processes of awaitOtherUsers are named once.
//   - sendSIGKILL: each process that gets SIGKILL is named.
//
// # Deadlines
//
//	after                               SIGTERM for those that have had none   SIGKILL
//	a success                           never                                  never
//	a failure                           after KillAfter                        after twice KillAfter
//	a stop and the first process's exit after KillAfter, for orphans           then, for orphans that ignore SIGTERM
//	a lost lock, or AtMost              halfway to the SIGKILL                 after KillAfter
//
// A lost lock and AtMost begin with a SIGTERM as in a stop. So does a lease that is about to expire (leaseLimit), and
// SIGKILL always precedes its client-side deadline (killTime); see [Lead]. The command is not started if a stop is
// pending or the lease is already that short.
//
// Deadlines use CLOCK_BOOTTIME on Linux. If clock_gettime is denied, both processes fall back to Go's monotonic clock.
// The watchdog then misses a suspension of the machine, but a running supervisor still detects it through [Lock].
//
// # Job control
//
// While the command has the terminal, the supervisor passes each Ctrl-C on to its own group, which includes its caller.
// When the job is over, the watchdog gives the terminal back to that group, so that no Ctrl-C is lost in between.
//
// Ctrl-Z stops the command first and then the supervisor, so the command never keeps running while
// renewals are stopped. After "fg" the supervisor checks the lease before it continues the command.
//
// # Without a subreaper
//
// On macOS, where prctl is denied, and where /proc belongs to another PID namespace, the job consists of the process
// groups that the first process has been in. All their members keep the key and get each signal, and a stop has the
// deadlines of a failure. Processes in other groups are missed.
package supervise
