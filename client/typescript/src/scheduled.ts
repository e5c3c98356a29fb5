// The calls whose jobs the cluster lists: once, and withLock with the option `listed`. See section 22 of
// wire/PROTOCOL.md.

import type { LockOptions } from "./api";
import { RefusedError } from "./errors";
import { checkDuration, checkLockOptions, checkText, DAY_MS } from "./input";
import type { LockSettings, ScheduledRun } from "./input";
import { refuseGeneratorFunction } from "./lazy";
import { now } from "./time";
import { JobResult } from "./wire";

/** The leader appends 14 bytes to the key of a job, to name the marker of its success. */
const MAX_JOB_KEY_BYTES = 498;
/** A waiter must outlast the runs before its own, but the waiters of a hung job must not pile up for a day. */
const DEFAULT_WAIT_MS = 3_600_000;
/** How many runs that hang until their maximum hold the default wait covers. */
const EARLIER_RUNS = 3;

export interface OnceSettings extends LockSettings {
  run: ScheduledRun;
}

/** Checks the arguments of once, which must call it first, because the period counts from then (rule once-request). */
export function checkOnce(key: unknown, periodMs: unknown, fn: unknown, options: LockOptions): OnceSettings {
  const calledAt = now();
  checkText("the key", key, 1, MAX_JOB_KEY_BYTES);
  const run = { periodMs: checkDuration("periodMs", periodMs, 1000), calledAt };
  if (typeof fn !== "function") {
    throw new RefusedError("the third argument must be a function; pass (key, periodMs, fn, options)");
  }
  refuseGeneratorFunction(fn);

  const settings = checkLockOptions(options);
  if (settings.limit > 1) throw new RefusedError("once runs a job on one machine at a time; remove limit and shared");
  if (settings.atLeastMs > 0) {
    throw new RefusedError("once repeats a failed run, and a minimum hold prevents that; remove atLeastMs, "
      + "or use withLock for a job that must never repeat");
  }
  if (!settings.autoRenew) {
    throw new RefusedError("once must renew its lock until the success is recorded; remove autoRenew");
  }
  return { ...settings, waitMs: options.waitMs === undefined ? defaultWait(settings) : settings.waitMs, run };
}

function defaultWait({ atMostMs, leaseMs }: LockSettings): number {
  if (atMostMs === 0) return DEFAULT_WAIT_MS;
  const earlierRunsMs = EARLIER_RUNS * (atMostMs + leaseMs);
  return Math.min(Math.max(earlierRunsMs, DEFAULT_WAIT_MS), DAY_MS);
}

/** Checks the options of withLock, which can make its call a scheduled run (rule listed-job). */
export function checkWithLockOptions(options: LockOptions): LockSettings {
  const settings = checkLockOptions(options, { takesListed: true });
  if (!options.listed) return settings;

  if (settings.atLeastMs === 0) {
    throw new RefusedError("listed is for a scheduled job with a minimum hold; add atLeastMs, or use once");
  }
  if (settings.limit > 1) throw new RefusedError("a listed job needs an exclusive lock; remove limit and shared");
  return { ...settings, run: { periodMs: 0, calledAt: now() } };
}

export function isOnce({ run }: LockSettings): boolean {
  return run !== undefined && run.periodMs > 0;
}

/** Returns what the release of a grant reports if no function has run under it. */
export function unusedResult({ run }: LockSettings): JobResult | undefined {
  return run ? JobResult.NotStarted : undefined;
}
