package lockcmd

import "github.com/spf13/cobra"

// Topics returns the help topics of "holdfast lock". They are top-level names, because any word after "lock" is a key.
func Topics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "lock-details", Short: "More on lock: scheduled jobs, shared locks, several keys", Long: detailsTopic},
		{Use: "lock-signals", Short: "More on lock: child processes, kill modes, terminals", Long: signalsTopic},
	}
}

const detailsTopic = `These details add to "holdfast lock --help".

--once records the success in the key KEY.holdfast-once. If it cannot be
recorded, or holdfast was told to stop before the command exited with 0, the
exit code is 76. It is also 76, and nothing runs, if this machine was away for a
whole period in which the job may have succeeded. With --once, --wait defaults
to 1h, or enough for three earlier attempts of --at-most if that is longer, up
to 24h. To run a completed job again, replace --once with a long --wait.
--once takes one exclusive key, and cannot be combined with --at-least or
--conflict-exit-code 0. Nor may its command be a "holdfast lock" with that code.
Under --once, an inner lock that is told to stop exits with 76 instead of 0.

--at-least keeps the key taken until that long after the grant, however the
command ends. holdfast does not wait for that time. If the command could not be
started, the key is freed at once. If holdfast itself is killed, the key also
stays taken, but for up to the longer of --at-least and --lease from then.

Without --once or --at-least, use --wait 0s to skip a job that is running
elsewhere, or a waiting machine repeats it. With --at-least or --wait 0s, add
--conflict-exit-code 0 to skip the job silently, as suits cron; every other
failure is still reported.

--at-most ends a command that hangs. That long after the grant it gets SIGTERM,
and SIGKILL after --kill-after. The lock is renewed meanwhile, and the exit code
is 74. A step of another user, which holdfast cannot signal, keeps the key until
it ends.

With --limit N, up to N commands hold the key together. With --shared, as many
do as the nodes allow (16,384 by default), but not together with a command that
has neither flag. If callers disagree, the smallest limit applies. Waiters are
served in order of arrival.

Several keys are acquired in sorted order, so callers cannot deadlock. --wait is
for all of them together, and the other flags apply to each. The command runs
only with all keys, and losing one counts as losing the lock.

Locks are not reentrant. If enclosing "holdfast lock" commands leave no room on
the key, lock and acquire fail at once with a message and exit code 75, even
with --conflict-exit-code.

Among several keys, a word is refused if it reads as a mistyped flag (wait=5s) or
as the rest of a flag's value (--at-least 10 min, --shared false). So is a
second key that names an executable, such as sync or ./job.sh, because flock(1)
has its command there. --key KEY takes any word literally, so use it for keys
that come from variables. A single KEY may also start with a dash, unless it
spells an option of holdfast or flock. Any KEY may follow the flags and a "--"
of its own: holdfast lock --wait 5s -- KEY -- COMMAND.

After a second of waiting on a terminal or in CI (CI=true), holdfast shows the
holder, since when it has held the key, and the number of waiters.

If the leader or the connection fails during the wait, holdfast queues again for
the rest of --wait. It exits with code 76 only if it cannot confirm by then that
the interrupted attempt does not hold the lock.
`

const signalsTopic = `The job of "holdfast lock" is its command with all descendants, except daemons.
The key is held until the whole job has exited. If processes outlast the
command by a second, or under cron by a minute, holdfast names them. What
happens to them depends on how the command has ended:
  - After exit code 0, they may run for as long as they like.
  - After a failure, they get SIGTERM after --kill-after, and SIGKILL after
    twice that time.
  - After a stop, they get the same signal. After --kill-after, they get SIGTERM
    if they have had none. One that ignores SIGTERM is killed then, and one that
    handles it may take as long as it needs.
  - A lost lock and --at-most lead to SIGKILL for the whole job, and to exit
    code 74, even if the command itself has succeeded. --once records a success
    that came before --at-most.
  - With --leave-running, they get no signal if the command exits by itself,
    with any code, and the key is released at once. They still keep the key of
    an enclosing lock.

Daemons:
  - A daemon is a process that has outlived its parent, and has left the session
    or ignores SIGHUP. So is a helper that reads from a daemon's pipe or socket,
    such as tee. Of another user's daemon, it must read from a pipe without a
    name. holdfast neither signals nor waits for daemons. It names them on a
    terminal, in CI, in the journal, in a pod and after a failure, and otherwise
    only those in its session, as under nohup.
  - Start a service with "setsid -f PROGRAM", which makes it a daemon at once.
    With a plain &, it keeps the key. A service under "nohup PROGRAM &" or
    "setsid PROGRAM &" is a step until the script exits, so it dies if the script
    is stopped or killed.
  - For a tool that detaches itself when it is ready, such as sshfs, use
    "setsid -w", which waits for that.
  - "su -c", "runuser -c" and dumb-init start a session, so background work
    behind them counts as a daemon. Put dumb-init before "holdfast lock". The
    other two also kill their command 2 s after a stop, so change the user with
    setpriv, or with the user field of cron or systemd.
  - nohup has no such effect on a program that handles SIGHUP, as Node.js does.
    Nor does it if the command itself ignores SIGHUP.
  - A program's own fork counts as its worker if the program stays for over half
    a second. It is then terminated after a failure, even if it has detached
    itself, if the exit code is 129 to 254, the fork leads a session or is still
    in the job's, or it has holdfast's stdout or stderr open. Start such a slow
    server with "setsid -f".

A stop is a SIGTERM, SIGINT, SIGHUP or SIGQUIT to holdfast. Before the command
has started, it prevents the start. --kill-mode selects the processes that get
the signal at once. The other processes get it when their parents have exited.
  auto   SIGTERM goes to the command's first process, which can then stop its
         own workers. It also goes to each shell that traps it, and to that
         shell's steps. SIGINT, SIGHUP and SIGQUIT go to all processes. Each
         skips those that a program has moved to another process group.
  mixed  Only the first process gets the signal, as with Kubernetes. Use this
         for a script whose trap sets a flag and lets the running step finish,
         or passes SIGTERM on to a program that aborts at a second one. Also use
         it for a worker that must finish tasks which are scripts with a trap.
         With nested locks, give the flag to the innermost.
  group  All processes get the signal. Use this for a program that handles or
         blocks SIGTERM, and then waits for its children without passing it on,
         as Node.js does in execSync.
After a lost lock or --at-most, auto also sends SIGTERM to the other processes
halfway to the SIGKILL. A program that got one from its launcher then has two.
Ctrl-C reaches the whole foreground group in each mode.

Signals:
  - A signal that is repeated within 500 ms counts once, because timeout(1)
    sends two. A later one is passed on again, and does not free the key.
  - SIGUSR1 and SIGUSR2 go to the command's process group, or with mixed to its
    first process.
  - To reload a server, signal the child of holdfast: pkill -HUP -P PID. That
    SIGHUP is no stop, and goes only to the command's first process, so a script
    must start the server with "exec".
  - In a systemd unit, set KillMode=mixed. Otherwise systemd also signals the
    command, and some programs abort on a second SIGTERM. Also set
    SuccessExitStatus=143, or "systemctl stop" leaves the unit failed.
  - dumb-init and "tini -g" signal a script's step themselves, which then gets a
    second SIGTERM from holdfast. Put them before "holdfast lock".
  - To ignore a signal, do so inside the command:
    -- sh -c 'trap "" TERM; exec ./migrate'
  - "kill -- -$$" fails in a script, because the script does not lead its
    process group. Use "kill 0", or the helper's PID.

On a terminal:
  - Suspend the command with Ctrl-Z and resume it with "fg", not with signals
    from elsewhere. The lease is not renewed while it is suspended.
  - Ctrl-Z on a holdfast that is waiting keeps its place in the queue. When its
    turn comes, it blocks the queue for a lease. Use Ctrl-C to leave the queue.
  - Under "-- timeout ...", Ctrl-C reaches the caller of holdfast, such as
    "make -j", only when the job has ended.

gVisor does not show which signals a process handles or ignores. There, nohup
makes no daemon, and auto treats every shell as if it had a trap. After a stop,
the processes that outlast the command are terminated as after a failure.

On macOS, and where a sandbox denies prctl(2), the job is only the command's
process group. Each process in it keeps the key, even under nohup, and auto
signals all of them. After a stop, those that outlast the command are terminated
as after a failure. A process in another group, such as a step under timeout(1),
can run beside the next holder.
`
