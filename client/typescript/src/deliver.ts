// Turns the grants of a call into the lock, or the set of locks, that its caller gets.

import { Acquisition, ALREADY_DONE } from "./acquire";
import { TRANSPORT_TIMEOUT_MS } from "./call";
import { IndeterminateError, LockLostError, messageOf } from "./errors";
import type { RefusedError } from "./errors";
import { coveringLease } from "./input";
import type { LockSettings } from "./input";
import { HeldLock } from "./lock";
import { HeldLockSet } from "./lockset";
import type { Runtime } from "./runtime";
import { aborted, now, until } from "./time";
import type { Signals } from "./time";

/**
 * Starts the minimum hold of a call's locks, and gives the cluster a moment to record it in their leases. An outage is
 * no reason to skip the work, so the extensions then go on in the background.
 */
async function startHolding(locks: readonly HeldLock[], deadline: number, signals: Signals): Promise<void> {
  const last = locks.at(-1) as HeldLock;
  const extensions = locks.flatMap((lock) => lock.start(last) ?? []);
  if (extensions.length === 0) return;

  let refusal: RefusedError | undefined;
  const answered = Promise.all(extensions.map(async (extension) => {
    const error = await extension;
    if (error) refusal = error;
  }));

  // Wait for at most half of the remaining time, so that the locks are still usable without an answer.
  const deliverBy = locks.reduce((time, lock) => Math.min(time, lock.validUntil), deadline);
  const timeoutMs = Math.min((deliverBy - now()) / 2, TRANSPORT_TIMEOUT_MS);
  await until(answered, now() + timeoutMs, signals);

  aborted(signals)?.throwIfAborted();
  if (refusal) {
    refusal.message = `atLeastMs: ${refusal.message}`;
    throw refusal;
  }
}

/** Acquires one key. */
export async function acquireOne(
  runtime: Runtime,
  key: string,
  settings: LockSettings,
  signals: Signals,
): Promise<HeldLock> {
  const grant = await new Acquisition(runtime, key, settings, signals, now(), coveringLease(settings)).run();
  const lock = new HeldLock(runtime, grant, settings);
  void lock.start(lock); // the lease covers the minimum hold, so there is no extension to wait for
  return lock;
}

/** Acquires the key of `once`. It resolves to nothing if the job is to be skipped (rule once-skip). */
export async function acquireIfDue(...args: Parameters<typeof acquireOne>): Promise<HeldLock | undefined> {
  try {
    return await acquireOne(...args);
  } catch (error) {
    if (error === ALREADY_DONE) return undefined;
    throw error;
  }
}

/**
 * Acquires all keys or none under one deadline. If one is lost during the wait, it starts over. The keys must be in the
 * order of their bytes, so that callers cannot deadlock (rule several-keys).
 */
export async function acquireAll(
  runtime: Runtime,
  keys: string[],
  settings: LockSettings,
  signals: Signals,
): Promise<HeldLockSet> {
  const since = now();
  let firstTurn = true;
  for (;;) {
    const locks: HeldLock[] = [];
    const loss = new AbortController();
    const allSignals = [...signals, loss.signal];

    try {
      for (const key of keys) {
        // A caller that dies while it waits for a later key has done no work, so only the last needs the long lease.
        const leaseMs = key === keys.at(-1) ? coveringLease(settings) : settings.leaseMs;
        const acquisition = new Acquisition(runtime, key, settings, allSignals, since, leaseMs);
        const acquire = firstTurn ? () => acquisition.run() : () => acquisition.runInTurn();
        firstTurn = false;

        const grant = await runtime.observer.time("acquire", key, acquire);
        const lock = new HeldLock(runtime, grant, settings);
        lock.onLoss((error) => loss.abort(error));
        locks.push(lock);
      }

      await startHolding(locks, since + settings.waitMs + TRANSPORT_TIMEOUT_MS, allSignals);
      const set = new HeldLockSet(locks);
      if (set.lost) throw set.lost;
      return set;
    } catch (cause) {
      const released = await new HeldLockSet(locks).discard();
      const lost = cause instanceof LockLostError;
      if (released && !lost) throw cause;

      const stillWaiting = !aborted(signals) && now() < since + settings.waitMs;
      const startsOver = released && settings.retry && stillWaiting;
      if (!startsOver) {
        const message = `acquire ${keys.length} keys: some may still be taken: ${messageOf(cause)}`;
        throw new IndeterminateError(message, { cause });
      }
    }
  }
}
