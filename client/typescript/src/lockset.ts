// Several held keys as one lock. The loss of one is the loss of all.

import type { LockSet, ReleaseOptions } from "./api";
import { onDispose } from "./dispose";
import { LockLostError, quote, RefusedError } from "./errors";
import type { HeldLock } from "./lock";
import { CheckedSignal } from "./signal";

export class HeldLockSet implements LockSet {
  readonly keys: readonly string[];
  readonly #locks: readonly HeldLock[];
  readonly #tokens: ReadonlyMap<string, bigint>;
  readonly #signal = new CheckedSignal(() => this.#locks.forEach((lock) => lock.checkExpiry()));
  #lossSignaled = false;

  constructor(locks: readonly HeldLock[]) {
    this.keys = locks.map((lock) => lock.key);
    this.#locks = locks;
    this.#tokens = new Map(locks.map((lock) => [lock.key, lock.token]));
    for (const lock of locks) lock.onLoss((error) => this.#signalLoss(error));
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
    const token = this.#tokens.get(key);
    if (token === undefined) throw new RefusedError(`${quote(key)} is not one of the locked keys`);
    return token;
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
    const tokens = Object.fromEntries(this.#locks.map((lock) => [lock.key, String(lock.token)]));
    return { keys: this.keys, tokens, held: this.held };
  }

  async discard(): Promise<boolean> {
    const ended = await Promise.all(this.#locks.map((lock) => lock.discard()));
    return ended.every(Boolean);
  }

  set handle(handle: HeldLock["handle"]) {
    for (const lock of this.#locks) lock.handle = handle;
  }

  guardJob(): void {
    this.#locks.forEach((lock) => lock.guardJob());
  }

  markTold(): void {
    this.#locks.forEach((lock) => lock.markTold());
    if (this.lost) this.#locks.forEach((lock) => lock.loseWithSet());
  }

  notifyNearExpiry(): void {
    this.#locks.forEach((lock) => lock.notifyNearExpiry());
  }

  interrupt(reason: unknown): void {
    this.#signal.abort(() => reason);
  }

  /** Each lock may find the loss by itself. Only the first has to tell the others. */
  #signalLoss(error: LockLostError): void {
    if (this.#lossSignaled) return;
    this.#lossSignaled = true;
    this.interrupt(error);
    this.#locks.forEach((lock) => lock.loseWithSet());
  }

  #end(releases: Promise<void>[]): Promise<void> {
    // The releases have ended the locks by now, unless their options were refused.
    const [first] = this.#locks;
    if (first && !first.held) this.#signal.abort(() => first.signal.reason);
    return settleAll(releases);
  }
}

onDispose(HeldLockSet, (locks) => locks.dispose());

/** Waits for all the calls, and throws the most important error. */
async function settleAll(calls: Promise<void>[]): Promise<void> {
  const results = await Promise.allSettled(calls);
  const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason as unknown] : []));
  if (errors.length > 0) throw errors.find((error) => error instanceof LockLostError) ?? errors[0];
}
