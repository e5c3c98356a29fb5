// Several keys as one lock. They are acquired in the order of their bytes, so callers cannot deadlock.

import { Acquire } from "./acquire";
import type { LockSet, ReleaseOptions } from "./api";
import { onDispose } from "./dispose";
import { IndeterminateError, LockLostError, messageOf, quote, RefusedError } from "./errors";
import type { LockSettings } from "./input";
import { HeldLock } from "./lock";
import { TRANSPORT_TIMEOUT_MS } from "./requests";
import type { Runtime } from "./runtime";
import { CheckedSignal } from "./signal";
import { aborted, now, until } from "./time";
import type { Signals } from "./time";

export class HeldLockSet implements LockSet {
  readonly keys: readonly string[];
  readonly #locks: readonly HeldLock[];
  readonly #signal = new CheckedSignal(() => this.#locks.forEach((lock) => lock.checkExpiry()));

  constructor(locks: readonly HeldLock[]) {
    this.keys = locks.map((lock) => lock.key);
    this.#locks = locks;
    for (const lock of locks) {
      lock.onLoss((error) => {
        this.interrupt(error);
        locks.forEach((other) => other.loseWithSet());
      });
    }
  }

  get held(): boolean {
    return this.#locks.every((lock) => lock.held);
  }

  get signal(): AbortSignal {
    return this.#signal.signal;
  }

  get lost(): LockLostError | undefined {
    return this.#locks.find((lock) => lock.lost)?.lost;
  }

  token(key: string): bigint {
    const lock = this.#locks.find((each) => each.key === key);
    if (!lock) throw new RefusedError(`${quote(key)} is not one of the locked keys`);
    return lock.token;
  }

  renew(): Promise<void> {
    return settleAll(this.#locks.map((lock) => lock.renew()));
  }

  release(options?: ReleaseOptions): Promise<void> {
    return this.#end(this.#locks.map((lock) => lock.release(options)));
  }

  dispose(): Promise<void> {
    return this.#end(this.#locks.map((lock) => lock.dispose()));
  }

  toJSON(): object {
    return { keys: this.keys, tokens: Object.fromEntries(this.#locks.map((lock) => [lock.key, String(lock.token)])), held: this.held };
  }

  async discard(): Promise<boolean> {
    return (await Promise.all(this.#locks.map((lock) => lock.discard()))).every(Boolean);
  }

  set handle(handle: HeldLock["handle"]) {
    for (const lock of this.#locks) lock.handle = handle;
  }

  guardJob(): void {
    this.#locks.forEach((lock) => lock.guardJob());
  }

  notifyNearExpiry(): void {
    this.#locks.forEach((lock) => lock.notifyNearExpiry());
  }

  interrupt(reason: unknown): void {
    this.#signal.abort(() => reason);
  }

  #end(releases: Promise<void>[]): Promise<void> {
    const [first] = this.#locks;
    if (first && !first.held) this.#signal.abort(() => first.signal.reason);
    return settleAll(releases);
  }
}

onDispose(HeldLockSet, (locks) => locks.dispose());

/** Waits for all the calls, and throws the most important error. */
async function settleAll(calls: Promise<void>[]): Promise<void> {
  const errors = (await Promise.allSettled(calls)).flatMap((result) => (result.status === "rejected" ? [result.reason as unknown] : []));
  if (errors.length > 0) throw errors.find((error) => error instanceof LockLostError) ?? errors[0];
}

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
    refusal = await extension ?? refusal;
  }));
  const deliverBy = locks.reduce((time, lock) => Math.min(time, lock.validUntil), deadline);
  await until(answered, now() + Math.min((deliverBy - now()) / 2, TRANSPORT_TIMEOUT_MS), signals);
  aborted(signals)?.throwIfAborted();
  if (refusal) throw Object.assign(refusal, { message: `atLeastMs: ${refusal.message}` });
}

/** Acquires one key. */
export async function acquireOne(runtime: Runtime, key: string, settings: LockSettings, signals: Signals): Promise<HeldLock> {
  const since = now();
  const lock = new HeldLock(runtime, await new Acquire(runtime, key, settings, signals, since).run(), settings);
  if (settings.atLeastMs <= settings.leaseMs) {
    void lock.start(lock);
    return lock;
  }
  try {
    await startHolding([lock], since + settings.waitMs + TRANSPORT_TIMEOUT_MS, [...signals, lock.signal]);
    if (lock.lost) throw lock.lost;
    return lock;
  } catch (cause) {
    if (await lock.discard() && !(cause instanceof LockLostError)) throw cause;
    throw new IndeterminateError(`acquire ${quote(key)}: the grant could not be used: ${messageOf(cause)}`, { cause });
  }
}

/** Acquires all keys or none under one deadline. If one is lost during the wait, it starts over. */
export async function acquireAll(runtime: Runtime, keys: string[], settings: LockSettings, signals: Signals): Promise<HeldLockSet> {
  const since = now();
  for (;;) {
    const locks: HeldLock[] = [];
    const loss = new AbortController();
    try {
      for (const key of keys) {
        const grant = await runtime.observer.time("acquire", key, () => new Acquire(runtime, key, settings, [...signals, loss.signal], since).run());
        const lock = new HeldLock(runtime, grant, settings);
        lock.onLoss((error) => loss.abort(error));
        locks.push(lock);
      }
      await startHolding(locks, since + settings.waitMs + TRANSPORT_TIMEOUT_MS, [...signals, loss.signal]);
      const set = new HeldLockSet(locks);
      if (set.lost) throw set.lost;
      return set;
    } catch (cause) {
      const released = await new HeldLockSet(locks).discard();
      const lost = cause instanceof LockLostError;
      if (released && !lost) throw cause;
      if (!released || !settings.retry || aborted(signals) || now() >= since + settings.waitMs) {
        throw new IndeterminateError(`acquire ${keys.length} keys: some may still be taken: ${messageOf(cause)}`, { cause });
      }
    }
  }
}
