// Runs the function of withLock, withLocks, once or campaign under its lock, and then releases the lock.

import { LockLostError } from "./errors";
import type { Job } from "./input";
import { type Finished, finishWork } from "./lazy";
import { HeldLock, releaseAfterWork } from "./lock";
import type { HeldLockSet } from "./lockset";
import type { Observer } from "./observer";
import { recordSuccess } from "./record";
import type { Runtime } from "./runtime";
import type { OnceSettings } from "./scheduled";
import { onAbort } from "./time";
import { JobResult } from "./wire";

type Locks = HeldLock | HeldLockSet;

/** How a job has ended. */
interface Ending<T> {
  outcome: PromiseSettledResult<Finished<T>>;
  result: JobResult;
}

export class JobRunner {
  constructor(private readonly runtime: Runtime) {}

  /** Resolves to the job's value. The caller's signal aborts that of the lock. */
  run<L extends Locks, T>(lock: L, job: Job<L, T>, signal?: AbortSignal): Promise<T> {
    return this.runtime.trackJob(this.#runAndRelease(lock, job, signal));
  }

  /**
   * Like run, but it resolves only once the job's success is recorded. A job that was cancelled has not succeeded.
   *
   * A signal that cancels only a waiting call would be no way to shut down either. A deploy signals all machines, so if
   * the holder then died, no waiter would be left to take over. The manual's recipe therefore cancels nothing.
   */
  runOnce<T>(lock: HeldLock, settings: OnceSettings, job: Job<HeldLock, T>, signal?: AbortSignal): Promise<T> {
    return this.runtime.trackJob(this.#runAndRecord(lock, settings, job, signal));
  }

  async #runAndRelease<L extends Locks, T>(lock: L, job: Job<L, T>, signal?: AbortSignal): Promise<T> {
    const { outcome } = await this.#execute(lock, job, signal);
    const lockError = await this.#release(lock);
    if (outcome.status === "rejected") throw combine(outcome.reason, lockError);
    if (lockError) throw lockError;
    return outcome.value.result();
  }

  async #runAndRecord<T>(
    lock: HeldLock,
    settings: OnceSettings,
    job: Job<HeldLock, T>,
    signal?: AbortSignal,
  ): Promise<T> {
    const { runtime } = this;
    const { outcome, result } = await this.#execute(lock, job, signal);
    if (outcome.status === "fulfilled" && result === JobResult.Succeeded) {
      await lock.releaseBy((grant) => recordSuccess(runtime, grant, settings, runtime.signals(signal)));
      return outcome.value.result();
    }

    const lockError = await this.#release(lock);
    const failure = failureOf(outcome);
    if (failure) throw failure.reason;
    throw lockError ?? signal?.reason;
  }

  /** Runs the job. It rejects, after giving up the lock, only if the job must not start. */
  async #execute<L extends Locks, T>(lock: L, job: Job<L, T>, signal?: AbortSignal): Promise<Ending<T>> {
    // This comes first, so that no job starts on a lease that is about to expire.
    lock.notifyNearExpiry();
    if (lock.lost || signal?.aborted) {
      await this.runtime.briefly(lock.discard());
      throw lock.lost ?? signal?.reason;
    }

    lock.guardJob();
    const unlink = signal && onAbort(signal, () => lock.interrupt(signal.reason));
    const [outcome] = await Promise.allSettled([runToEnd(job, lock, this.runtime.observer)]);
    unlink?.();

    const result = resultOf(lock, outcome, signal);
    if (lock instanceof HeldLock) lock.setResult(result);
    return { outcome, result };
  }

  /** Resolves to the loss or to the failure of the release, if there is one. */
  async #release(lock: Locks): Promise<unknown> {
    // A job that was told to stop has failed, even if a late renewal has saved the grant and the release succeeds.
    const { lost } = lock;
    try {
      await releaseAfterWork(lock, this.runtime);
      return lost;
    } catch (error) {
      return lost ?? error;
    }
  }
}

/** Classifies a job that has just ended (rule once-result). */
function resultOf(lock: Locks, outcome: Ending<unknown>["outcome"], signal?: AbortSignal): JobResult {
  if (lock.lost) return lock instanceof HeldLock && lock.overran ? JobResult.Overran : JobResult.Lost;
  if (signal?.aborted) return JobResult.Stopped;
  return failureOf(outcome) ? JobResult.Failed : JobResult.Succeeded;
}

function failureOf(outcome: Ending<unknown>["outcome"]): PromiseRejectedResult | undefined {
  return outcome.status === "rejected" ? outcome : outcome.value.rejection;
}

/** Calls the job and waits for the work that it returns. A synchronous exception becomes a rejection. */
async function runToEnd<L, T>(job: Job<L, T>, lock: L, observer: Observer): Promise<Finished<T>> {
  const result = await job(lock);
  return finishWork(result, (message) => observer.warn(message));
}

/** Returns what to report for a job that has thrown. A loss takes precedence, with the job's error as its cause. */
function combine(jobError: unknown, lockError: unknown): unknown {
  const hidesLoss = lockError instanceof LockLostError && jobError !== lockError;
  return hidesLoss ? new LockLostError(lockError.message, { cause: jobError }) : jobError;
}
