package lockcmd

// lockHelp is the text of "holdfast lock --help".
const lockHelp = `Wait for the lock, run the command while renewing the lease, and release the
lock when the command exits. holdfast exits with the command's exit code.

Commands that use the same key run one after another. After a second of waiting
on a terminal or in CI (CI=true), holdfast shows the holder, since when it has
held the key, and the number of waiters.

If several machines start the same job, --once lets one run it while the others
wait. After a failure or a crash, the next one runs it. After exit code 0 they
skip it and exit with 0, as does any caller for the given period. Keep that
above the lease, and well below the schedule's interval minus the job's
duration: for an hourly job, use 10m, not 1h. Every caller of the key must use
--once, or the job runs twice. Use one key per job: a different job with the
same key would be skipped too.

--once records the success in the key KEY.holdfast-once; break that to force a
rerun. If it cannot be recorded, or holdfast was told to stop before the command
exited with 0, the exit code is 76. With --once, --wait defaults to 1h, or
enough for three earlier attempts of --at-most if that is longer, up to 24h.
--once takes one exclusive key, and cannot be combined with --at-least or
--conflict-exit-code 0.

If a failed job must not be repeated, use --at-least with these values. The
others then skip the job (exit code 75), and a failover does not make all of
them miss it:

  the job runs                   --at-least                      --lease  --wait
  every minute                   30s                             30s      10s
  every 2 minutes or less often  half the interval, at most 10m  1m       10s

Between one and two minutes, use the first row. For a faster job or a Kubernetes
CronJob, see "Minimum hold" in the manual. Both --at-least and --lease must
exceed the wait plus the difference between the machines' start times: a machine
that is cut off just after its grant keeps the key only for its lease. Without
--at-least, use --wait 0s, or a waiting machine repeats the job. Add
--conflict-exit-code 0 to skip it silently, as suits cron; every other failure
is still reported.

--at-least keeps the key taken until that long after the grant, however the
command ends. holdfast does not wait for that time. If the command could not be
started, the key is freed at once. If holdfast itself is killed, the key also
stays taken, but for up to the longer of --at-least and --lease from then. Keep
both to at most half of the schedule's interval, or a crash or an outage of the
cluster may cause the next run to be skipped.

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
as the rest of a flag's value (--at-least 10 min, --shared false). --key KEY
takes any word literally, so use it for keys that come from variables. A single
KEY may also start with a dash, or follow the flags and a "--" of its own:
holdfast lock --wait 5s -- KEY -- COMMAND.

The shell ends COMMAND at &&, ; or |, and runs the rest without the lock. To
protect several commands, use -- sh -c 'first && second'.

If the leader or the connection fails during the wait, holdfast queues again for
the rest of --wait. It exits with code 76 only if it cannot confirm by then that
the interrupted attempt does not hold the lock.

The command runs in its own process group, and signals are forwarded to the
whole group. That suits a script, or a program that simply dies at SIGTERM. Add
--kill-mode mixed for a program that handles SIGTERM and has child processes,
such as Celery or OpenTofu, and for any launcher, such as "uv run" or npm. If an
interrupt arrives before the command has started, it is not started.

The command's environment:
  HOLDFAST_KEY    the key
  HOLDFAST_TOKEN  the fencing token; pass it to the protected resource
  HOLDFAST_LEASE  the lease, in seconds
  HOLDFAST_SLOT   with --limit or --shared: the lowest number from 0 that no
                  other holder of the key had
With several keys these describe the first. HOLDFAST_KEY_1, HOLDFAST_TOKEN_1,
HOLDFAST_SLOT_1, HOLDFAST_KEY_2 and so on describe each, in command-line order.

Losing the lock:
  - If the lock is lost, the group gets SIGTERM, and SIGKILL after --kill-after.
  - If renewals fail, for example during an election, the command keeps running
    until the lease is about to expire. SIGTERM is sent --kill-after or a sixth
    of the lease before expiry, whichever is less, and SIGKILL just before it.
  - In both cases the exit code is 74, regardless of the command's exit code.
  - If holdfast itself is killed, the command gets SIGTERM and then SIGKILL
    within the same time.
  - If the release reaches no leader, holdfast prints the command that frees
    the key once the cluster is back.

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
    A script must therefore start the program with "exec", and not under
    timeout(1). With nested locks, give the flag to the innermost.
  - npm, just and make may not pass on a SIGINT, so stop them with SIGTERM.
  - When the first process exits after SIGTERM, SIGINT, SIGHUP or SIGQUIT, even
    with a code, the other processes get that signal, and the lock is held until
    they have exited. SIGTERM follows after --kill-after, and SIGKILL after as
    long again. On Linux, this covers the groups that they have created too.
  - --at-most and a lost lock still lead to SIGKILL at the times given above.
  - The whole group still gets Ctrl-C, Ctrl-\, Ctrl-Z and SIGKILL. On a terminal,
    a SIGINT or SIGQUIT from elsewhere can count as typed.
  - If holdfast has sent no SIGTERM yet, and is killed or is suspended until its
    lease nearly ends, all processes get SIGTERM.
  - If the first process exits with a code by itself, its workers count as
    background processes. They run beside the next holder, except after a failed
    run with --once.
  - After the first process was killed, holdfast finds a worker in another group
    only on Linux, and only by its environment. If the program uses setproctitle,
    set SPT_NOENV=1.

Signals:
  - SIGHUP ends a holdfast that is waiting, with exit code 129. Later it goes to
    the command as a request to stop, by default to its whole group, and --once
    then records no success. To reload a server, signal only the children of
    holdfast: pkill -HUP -P PID.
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
    -- sh -c 'trap "" TERM; exec ./migrate'`
