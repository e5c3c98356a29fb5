// The warning about a skipped call of `once` that is probably the schedule's next tick. With a period as long as the
// job's interval, every second run is skipped, and no call fails. This is the rule once-next-tick in wire/PROTOCOL.md.

import { quote } from "./errors";
import type { ScheduledRun } from "./input";
import type { Observer } from "./observer";
import type { DoneReply } from "./wire";

/** A program that calls a job many times in each period meets the condition too, and must not fill its log. */
const INTERVAL_MS = 60_000;

/** One serves all jobs of a client. */
export class NextTickWarning {
  #quietUntil = -Infinity;

  constructor(private readonly observer: Pick<Observer, "warn">) {}

  /** Takes the reply that has skipped a call and the time of its arrival, and reports whether it has warned. */
  warnIfDue(key: string, run: ScheduledRun, done: DoneReply, receivedAt: number): boolean {
    // The gap lies between the beginnings of the two calls, so the wait of a machine of the same tick does not count.
    // If the leader does not know when the completed call began, callMs is 0, and the gap is not positive.
    const callAgeMs = receivedAt - run.calledAt;
    const gapSeconds = Math.trunc((done.callMs - callAgeMs) / 1000);
    const isNextTick = gapSeconds * 1000 >= run.periodMs * 9 / 10;
    if (!isNextTick || receivedAt < this.#quietUntil) return false;
    this.#quietUntil = receivedAt + INTERVAL_MS;

    // A success during the wait covers this call, however short the period is.
    const advice = done.ageMs < callAgeMs
      ? "and succeeded only while this one waited"
      : "so if this is the next scheduled run, lower periodMs below the interval minus the job's duration";
    this.observer.warn(`once ${quote(key)}: skipped, because another run has completed the job; `
      + `that run was due ${gapSeconds} s earlier, ${advice}`);
    return true;
  }
}
