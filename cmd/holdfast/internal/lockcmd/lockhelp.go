package lockcmd

// lockHelp is the text of "holdfast lock --help". It has what a user must know to cause no overlap, and no repeated or
// skipped run. Everything else belongs in [Topics].
const lockHelp = `Wait for the lock, run the command while renewing the lease, and release the
lock when the command and its child processes have exited. holdfast exits with
the command's exit code.

Commands that use the same key run one after another. Machines that start the
same job therefore all run it in turn, unless they use --once or --at-least.
Give those as flags: a variable such as HOLDFAST_ONCE is refused.

With --once, one machine runs the job while the others wait. After a failure or
a crash, the next one runs it. After exit code 0 they skip it and exit with 0,
as does any caller for the given period. Keep that above the difference between
the machines' start times, and well below the schedule's interval minus the
job's duration: for an hourly job, use 10m, not 1h. Every scheduled call must use
--once, or the job runs twice. Use one key per job: a different job with the
same key would be skipped too. Limit the run time with --at-most, or a job that
hangs keeps the others waiting.

If a failed job must not be repeated, use --at-least with half of the schedule's
interval, at most 10m. The other machines then skip the job (exit code 75).
Their start times must differ by less than two thirds of that hold.

The command's environment:
  HOLDFAST_KEY    the key
  HOLDFAST_TOKEN  the fencing token; pass it to the protected resource
  HOLDFAST_LEASE  the lease, in seconds
  HOLDFAST_SLOT   with --limit or --shared: the lowest number from 0 that no
                  other holder of the key had
With several keys these describe the first. HOLDFAST_KEY_1, HOLDFAST_TOKEN_1,
HOLDFAST_SLOT_1, HOLDFAST_KEY_2 and so on describe each, in command-line order.

Losing the lock:
  - If the lock is lost, the job gets SIGTERM, and SIGKILL after --kill-after.
  - If renewals fail, for example during an election, the command keeps running
    until the lease is about to expire. SIGTERM is sent --kill-after or a sixth
    of the lease before expiry, whichever is less, and SIGKILL just before it.
  - In both cases the exit code is 74, regardless of the command's exit code.
  - If holdfast itself is killed, the command gets SIGTERM and then SIGKILL
    within the same time.
  - If the release reaches no leader, holdfast prints the command that frees
    the key once the cluster is back.

These can run without the lock, beside the next holder:
  - The rest of the line after &&, ; or |. Use -- sh -c 'first && second'.
  - The job behind ssh, docker or kubectl. Run "holdfast lock" on the far side.
  - Another user's process, if the lock is lost. Put sudo before holdfast.
  - A daemon, which includes work under nohup or setsid that outlives its
    parent. Start work with a plain &, and a service with "setsid -f".

In a systemd unit, set KillMode=mixed, so that the job gets only one SIGTERM.

More help:
  holdfast help lock-details  scheduled jobs, shared locks and several keys
  holdfast help lock-signals  child processes, kill modes and terminals`
