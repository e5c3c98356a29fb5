// Runs the function of withLock, withLocks or campaign under its lock, and then releases the lock.

import { LockLostError } from "./errors";
import type { Job } from "./input";
import { finishWork } from "./lazy";
import { releaseAfterWork } from "./lock";
import type { HeldLock } from "./lock";
import type { HeldLockSet } from "./lockset";
import type { Observer } from "./observer";
import type { Runtime } from "./runtime";
import { onAbort } from "./time";

export class JobRunner {
  constructor(private readonly runtime: Runtime) {}

  /** Resolves to the job's result. The caller's signal aborts that of the lock. */
  run<L extends HeldLock | HeldLockSet, T>(lock: L, job: Job<L, T>, signal?: AbortSignal): Promise<T> {
    return this.runtime.trackJob(this.#runAndRelease(lock, job, signal));
  }

  async #runAndRelease<L extends HeldLock | HeldLockSet, T>(lock: L, job: Job<L, T>, signal?: AbortSignal): Promise<T> {
    // This comes first, so that no job starts on a lease that is about to expire.
    lock.notifyNearExpiry();
    if (lock.lost || signal?.aborted) {
      await this.runtime.briefly(lock.discard());
      throw lock.lost ?? signal?.reason;
    }

    lock.guardJob();
    const unlink = signal && onAbort(signal, () => lock.interrupt(signal.reason));
    const [result] = await Promise.allSettled([runToEnd(job, lock, this.runtime.observer)]);
    unlink?.();

    // A job that was told to stop has failed, even if a late renewal has saved the grant and the release succeeds.
    let lockError: unknown = lock.lost;
    try {
      await releaseAfterWork(lock, this.runtime);
    } catch (error) {
      lockError ??= error;
    }
    if (result.status === "rejected") throw combine(result.reason, lockError);
    if (lockError) throw lockError;
    return result.value();
  }
}

/** Calls the job and waits for the work that it returns. A synchronous exception becomes a rejection. */
async function runToEnd<L, T>(job: Job<L, T>, lock: L, observer: Observer): Promise<() => T> {
  const result = await job(lock);
  return finishWork(result, (message) => observer.warn(message));
}

/** Returns what to report for a job that has thrown. A loss takes precedence, with the job's error as its cause. */
function combine(jobError: unknown, lockError: unknown): unknown {
  const hidesLoss = lockError instanceof LockLostError && jobError !== lockError;
  return hidesLoss ? new LockLostError(lockError.message, { cause: jobError }) : jobError;
}
