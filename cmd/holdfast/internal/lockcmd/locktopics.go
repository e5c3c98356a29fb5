package lockcmd

import "github.com/spf13/cobra"

// Topics returns the help topics of "holdfast lock". They are top-level names, because any word after "lock" is a key.
func Topics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "lock-details", Short: "More on lock: scheduled jobs, shared locks, several keys", Long: detailsTopic},
		{Use: "lock-signals", Short: "More on lock: kill modes, child processes, terminals", Long: signalsTopic},
	}
}

const detailsTopic = `These details add to "holdfast lock --help".

--once records the success in the key KEY.holdfast-once; break that to force a
rerun. If it cannot be recorded, or holdfast was told to stop before the command
exited with 0, the exit code is 76. With --once, --wait defaults to 1h, or
enough for three earlier attempts of --at-most if that is longer, up to 24h.
--once takes one exclusive key, and cannot be combined with --at-least or
--conflict-exit-code 0.

--at-least keeps the key taken until that long after the grant, however the
command ends. holdfast does not wait for that time. If the command could not be
started, the key is freed at once. If holdfast itself is killed, the key also
stays taken, but for up to the longer of --at-least and --lease from then. A
machine that is cut off just after its grant keeps the key only for its lease.

Without --once or --at-least, use --wait 0s to skip a job that is running
elsewhere, or a waiting machine repeats it. With --at-least or --wait 0s, add
--conflict-exit-code 0 to skip the job silently, as suits cron; every other
failure is still reported.

--at-most ends a command that hangs. That long after the grant it gets SIGTERM,
and SIGKILL after --kill-after. The lock is renewed meanwhile, and the exit code
is 74. A process that SIGKILL cannot end, such as a step of another user, does
not keep the key: the lease expires, and the next holder runs beside it. Protect
the resource against such a step by fencing with HOLDFAST_TOKEN. Prefer
--at-most to a timeout(1) in the command, which hides Ctrl-C from --once, and
can have the key released while a launcher's child still shuts down.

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

const signalsTopic = `"holdfast lock" runs its command in a new process group. By default, it forwards
signals to the whole group. That suits a program that simply dies at SIGTERM,
and a script that runs its steps in the foreground, and has no trap or one that
only cleans up. If an interrupt arrives before the command has started, it is
not started.

If in doubt about the kill mode, run this test. It overrides the advice in
"holdfast lock --help":

  Run the command without holdfast, and send SIGTERM to its first process
  (kill PID) during its longest step. Use the default if that process does not
  exit soon enough, or if it is a shell that leaves a foreground step running.
  Otherwise use mixed, even if child processes remain.

The test also applies to a launcher. With mixed, make or npm in front of a
script that only cleans up may not stop until the script's step has ended.

Child processes:
  - A background process that outlives the command runs without the lock, so
    make the command wait for it.
  - If a signal kills the command, the lock is held until the rest of its group
    has exited, for at most --kill-after. Remaining processes then get SIGTERM
    and SIGKILL. With --once, this applies to every run that does not succeed.
    On Linux, it then covers the groups that the command has created too, and
    holdfast logs which processes it terminates.
  - Signals cannot reach a daemon, which has a session of its own and has left
    its parent. They do reach a helper that it has left behind, such as the
    ProxyJump of an ssh ControlPersist connection. Open a connection that other
    programs share before "holdfast lock".
  - Signals cannot reach a process of another user. Put sudo before
    "holdfast lock", not in the command.
  - Signals end ssh, "docker exec" or "kubectl exec", but not the job behind
    it, which then runs without the lock. Run "holdfast lock" on the far side.

Launchers in the default kill mode:
  - If the command exits with a code after SIGTERM, SIGINT, SIGHUP or SIGQUIT,
    as yarn 1 does before its child, the lock is held until its other processes
    have exited. Without --once, they get no further signal, and the wait ends
    half of --kill-after after the signal, or after the exit if you typed
    Ctrl-C. --at-most or a lost lock (exit code 74) ends it sooner. So does
    another such signal, except in the wait's first 500 ms, because timeout(1)
    sends two.
  - A longer shutdown goes on without the lock, and holdfast warns of it. Raise
    --kill-after to twice the longest shutdown, or start the program without its
    launcher. With --kill-mode mixed, holdfast terminates the child instead.
  - SIGKILL during the wait leaves the key taken until its lease ends. Keep the
    wait below your service manager's stop timeout, such as the 10 s of
    "docker stop". Under "timeout -k 5", a daemon that the job leaves behind
    uses up the whole wait, so holdfast is killed. Start the daemon with
    "setsid -f", or pass --kill-after 8s if the launcher's child shuts down
    within 4 s.
  - After a typed Ctrl-C, holdfast misses children in process groups of their
    own, such as Ansible's workers. After a typed Ctrl-\, it waits for none of
    the launcher's children. They go on without the lock.

With --kill-mode mixed:
  - SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 go only to the
    command's first process, and so does the SIGTERM of --at-most or a lost lock.
    A script must therefore start its program with "exec", or pass SIGTERM on
    and wait. Do not run the program under timeout(1). With nested locks, give
    the flag to the innermost.
  - npm, just and make may not pass on a SIGINT, so stop them with SIGTERM.
  - When the first process exits after SIGTERM, SIGINT, SIGHUP or SIGQUIT, even
    with a code, the other processes get that signal, and the lock is held until
    they have exited. SIGTERM follows after --kill-after, and SIGKILL after as
    long again. On Linux, this covers the groups that they have created too.
  - --at-most and a lost lock still lead to SIGKILL, at the same times as in the
    default mode.
  - The whole group still gets Ctrl-C, Ctrl-\, Ctrl-Z and SIGKILL. On a terminal,
    a SIGINT or SIGQUIT from elsewhere can count as typed.
  - If holdfast has sent no SIGTERM yet, and is killed or is suspended until its
    lease nearly ends, all processes get SIGTERM.
  - If the first process exits with a code by itself, its workers count as
    background processes. They run beside the next holder, except after a failed
    run with --once. "uv run" exits with code 137 if its program is killed, and
    so does a script that passes on its program's exit code.
  - After the first process was killed, holdfast finds a worker in another group
    only on Linux, and only by its environment. If the program uses setproctitle,
    set SPT_NOENV=1.

Signals:
  - SIGHUP ends a holdfast that is waiting, with exit code 129. Later it goes to
    the command as a request to stop, by default to its whole group, and --once
    then records no success. To reload a server, signal only the children of
    holdfast: pkill -HUP -P PID. A script must start that server with "exec".
  - In a systemd unit, set KillMode=mixed. Otherwise systemd also signals the
    command, and some programs abort on a second SIGTERM. Also set
    SuccessExitStatus=143, or "systemctl stop" leaves the unit failed.
  - On a terminal, suspend the command with Ctrl-Z and resume it with "fg", not
    with signals from elsewhere. The lease is not renewed while it is suspended.
  - Ctrl-Z on a holdfast that is waiting keeps its place in the queue. When its
    turn comes, it blocks the queue for a lease. Use Ctrl-C to leave the queue.
  - In a Makefile's recipe on a terminal, end the command with </dev/null.
    Otherwise Ctrl-C reaches "make -j" only after that recipe has ended, so other
    recipes can still start.
  - To ignore a signal, do so inside the command:
    -- sh -c 'trap "" TERM; exec ./migrate'
  - "kill -- -$$" fails in a script, because the script does not lead its
    process group. Its helper then outlives the lock, or the script goes on
    after SIGTERM. Kill the helper by its PID instead, and wait for it.
  - A command cannot prompt inside $(...) of an interactive bash, which ignores
    SIGTTIN there: "read" returns at once, and ssh-keygen loops under the lock.
    In place of $(...), redirect the output to a file. Or, with GNU env, run
    env --default-signal=TTIN,TTOU holdfast lock ...
`
