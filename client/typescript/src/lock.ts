// A held lock: its lease deadline, renewal, loss and release.

import { leaseDeadline } from "./acquire";
import type { Grant } from "./acquire";
import type { Lock, LockSet, ReleaseOptions } from "./api";
import { onDispose } from "./dispose";
import { LockLostError, messageOf, NotHeldError, quote, RefusedError, UnavailableError } from "./errors";
import { checkDuration, checkOptions } from "./input";
import type { LockSettings } from "./input";
import { keep, renewalAttemptTimeout, TRANSPORT_TIMEOUT_MS } from "./requests";
import type { Runtime } from "./runtime";
import { CheckedSignal } from "./signal";
import { at, now, until } from "./time";
import type { Cancel } from "./time";

const MAX_RENEWAL_INTERVAL_MS = 85_000;
const MAX_WARNING_INTERVAL_MS = 300_000;
/** A key that waited this long for the others starts a new lease, unless renewal is automatic. */
const STALE_MS = 100;
const ENDED_BY_CLUSTER = "it has expired, or was broken or released by its token";

export class HeldLock implements Lock {
  readonly key: string;
  readonly token: bigint;
  readonly slot: number;
  /** What `acquire` or `acquireAll` has returned for it. A lock under a function has none. */
  handle?: WeakRef<Lock | LockSet>;

  readonly #runtime: Runtime;
  readonly #grant: Grant;
  readonly #settings: LockSettings;
  readonly #signal = new CheckedSignal(() => this.checkExpiry());
  #validUntil: number;
  #nextRenewal: number;
  /** Every lock is renewed until its call has all of its keys. */
  #autoRenew = true;
  /** The key stays taken until this time, however soon it is released. */
  #holdUntil = 0;
  /** The end of the maximum hold: the lock is lost then, and is not renewed even for a scope that still runs. */
  #maximumHoldEnd = Infinity;
  /** Set while a renewal that reaches #holdUntil is due. It receives the outcome. */
  #minimumDue?: (refusal?: RefusedError) => void;
  /** How long before the deadline the signal aborts. */
  #warningLeadMs = 0;
  /** Whether the end of a function or block will release it. */
  #guardsJob = false;
  #ended = false;
  #lost?: LockLostError;
  #renewalError?: unknown;
  #inJeopardy = false;
  #leakReported = false;
  /** When the holder was told to stop, and the schedule of the warnings in case it does not. */
  #overrun?: { since: number; warnAt: number; intervalMs: number };
  #renewals?: AbortController;
  #releasing?: Promise<void>;
  #releaseFailed = false;
  #cancelTimer?: Cancel;
  #onLoss?: (error: LockLostError) => void;

  constructor(runtime: Runtime, grant: Grant, settings: LockSettings) {
    ({ key: this.key, token: this.token, slot: this.slot } = grant);
    this.#runtime = runtime;
    this.#grant = grant;
    this.#settings = settings;
    this.#validUntil = leaseDeadline(grant.leaseStart, settings.leaseMs);
    this.#nextRenewal = grant.leaseStart + this.#renewalInterval;
    runtime.track(this);
    this.#arm();
  }

  get held(): boolean {
    this.checkExpiry();
    return !this.#ended;
  }

  get signal(): AbortSignal {
    this.checkExpiry();
    return this.#signal.signal;
  }

  /** Set once the lock is lost, or its holder has been told that it is about to be. */
  get lost(): LockLostError | undefined {
    this.checkExpiry();
    return this.#lost;
  }

  renew(): Promise<void> {
    return this.#runtime.keepAlive(this.#runtime.observer.time("renew", this.key, () => this.#renew()));
  }

  async release(options: ReleaseOptions = {}): Promise<void> {
    checkOptions(options, ["delayMs"]);
    const delayMs = checkDuration("delayMs", options.delayMs ?? 0);
    this.#releasing ??= this.#runtime.keepAlive(this.#runtime.observer.time("release", this.key, () => this.#release(delayMs)));
    await this.#releasing;
  }

  /** Ends the scope of `await using`. The outcome of an earlier release has been reported to its caller. */
  async dispose(): Promise<void> {
    if (this.#releasing) await Promise.allSettled([this.#releasing]);
    else await releaseAfterWork(this, this.#runtime);
  }

  toJSON(): object {
    return { key: this.key, token: String(this.token), slot: this.slot, held: this.held };
  }

  /** The earliest time at which the lock can be lost for lack of a renewal. */
  get validUntil(): number {
    return this.#validUntil;
  }

  /**
   * Applies autoRenew and starts the minimum and maximum hold, once the call has its `last` key. If the lease does
   * not cover the minimum, it is extended, so that the key stays taken if this process dies. The promise then resolves
   * with the answer, which is nothing or a refusal. It stays pending if the lock ends first.
   */
  start(last: HeldLock): Promise<RefusedError | undefined> | undefined {
    const { atLeastMs, atMostMs, leaseMs, autoRenew } = this.#settings;
    this.#autoRenew = autoRenew;
    this.#holdUntil = atLeastMs && last.#grant.receivedAt + atLeastMs;
    if (atMostMs > 0) {
      this.#maximumHoldEnd = last.#grant.receivedAt + atMostMs;
      this.#arm();
    }
    const stale = !autoRenew && this.#validUntil < last.#validUntil - STALE_MS;
    if (atLeastMs <= leaseMs && (this === last || !(atLeastMs || stale))) return undefined;
    return new Promise((resolve) => {
      this.#minimumDue = resolve;
      if (this.#nextRenewal !== Infinity) this.#startRenewal();
    });
  }

  /** Releases a lock under which no work was done, and resolves to whether it has certainly ended within 5 s. */
  discard(): Promise<boolean> {
    this.#end();
    return this.#runtime.releaser.discard(this.#grant);
  }

  guardJob(): void {
    this.#guardsJob = true;
  }

  /** Makes the signal abort early enough for a function under the lock to stop. */
  notifyNearExpiry(): void {
    this.#warningLeadMs = Math.min(this.#settings.leaseMs / 5, 2000);
    this.#arm();
  }

  /** Aborts the signal without ending the lock. */
  interrupt(reason: unknown): void {
    this.#signal.abort(() => reason);
  }

  onLoss(callback: (error: LockLostError) => void): void {
    this.#onLoss = callback;
  }

  /** Follows the loss of any key of its set. It lets this key expire, unless the end of a scope will release it. */
  loseWithSet(): void {
    this.#warnWhileRenewed();
    if (this.#guardsJob) return;
    this.#autoRenew = false;
    this.#minimumDue = undefined;
  }

  /** Compares the clock with the deadline and the maximum hold. */
  checkExpiry(): void {
    if (this.#ended) return;
    const time = now();
    if (this.#maximumHoldEnd <= Math.min(time, this.#validUntil)) {
      this.giveUp(`it has reached its maximum hold of ${this.#settings.atMostMs} ms`);
      return;
    }
    const left = this.#validUntil - time;
    if (left > this.#warningLeadMs) return;
    const why = this.#renewalError ? `renewal failed: ${messageOf(this.#renewalError)}` : "its lease was not renewed in time";
    if (left > 0) this.#signalLoss(why);
    else this.giveUp(why);
  }

  /** Ends the lock for its holder. The grant of a scope that still runs goes on being renewed. */
  giveUp(why: string): void {
    if (this.#ended) return;
    if (this.#guardsJob && this.#autoRenew) void this.#renewAfterLoss(why);
    else this.lose(why);
  }

  /** Ends a grant that cannot be renewed any more. */
  lose(why: string): void {
    if (!this.#runtime.locks.has(this)) return;
    this.#ended = true; // before any listener runs
    this.#signalLoss(why);
    this.#end();
  }

  /** Warns once if no code can release the lock. It stays held, because work may depend on it. */
  reportLeak(): void {
    if (!this.handle || this.#leakReported || !this.#autoRenew || this.#ended || this.handle.deref()) return;
    this.#leakReported = true;
    this.#runtime.observer.warn(`the lock on ${quote(this.key)} was never released, and the program no longer refers to it; `
      + "it is renewed until the client is closed. Use withLock, which releases it");
  }

  /** Warns at doubling intervals about a scope that runs on after a loss, because it keeps the key until it ends. */
  warnIfStillRenewed(): void {
    const overrun = this.#overrun;
    if (!overrun || !this.#autoRenew || now() < overrun.warnAt || now() >= this.#maximumHoldEnd) return;
    overrun.intervalMs = Math.min(2 * overrun.intervalMs, MAX_WARNING_INTERVAL_MS);
    overrun.warnAt = now() + overrun.intervalMs;
    const seconds = Math.round((now() - overrun.since) / 1000);
    this.#runtime.observer.warn(`the lock on ${quote(this.key)} was lost ${seconds} s ago, but is still renewed `
      + "because the code under it has not returned. Make that code return when lock.signal aborts, "
      + "stop this process, or run `holdfast break` on the key");
  }

  #warnWhileRenewed(): void {
    const { leaseMs } = this.#settings;
    this.#overrun ??= { since: now(), warnAt: now() + leaseMs, intervalMs: leaseMs };
  }

  /** The lock as its caller knows it. */
  get #subject(): Lock {
    const handle = this.handle?.deref();
    return handle && "key" in handle ? handle : this;
  }

  get #renewalInterval(): number {
    return Math.min(this.#settings.leaseMs / 3, MAX_RENEWAL_INTERVAL_MS);
  }

  get #wantsRenewal(): boolean {
    return this.#autoRenew || this.#minimumDue !== undefined;
  }

  #signalLoss(why: string): void {
    if (this.#lost) return;
    this.#lost = new LockLostError(`lost the lock on ${quote(this.key)}: ${why}`);
    const lost = this.#lost;
    this.#warnWhileRenewed();
    this.#runtime.observer.log("warn", () => lost.message);
    this.#runtime.observer.emit("lost", this.#subject, lost);
    this.interrupt(lost);
    this.#onLoss?.(lost);
  }

  /** Reports the first trouble since the last renewal. */
  #enterJeopardy(why: Error): void {
    if (this.#inJeopardy || this.#ended || this.#lost) return;
    this.#inJeopardy = true;
    this.#runtime.observer.log("warn", () => `the lock on ${quote(this.key)} is in jeopardy: ${why.message}`);
    this.#runtime.observer.emit("jeopardy", this.#subject, why);
  }

  #reportRenewal(): void {
    const { observer } = this.#runtime;
    observer.log(this.#inJeopardy ? "info" : "debug", () => `renewed the lock on ${quote(this.key)}`);
    if (this.#inJeopardy && !this.#lost) observer.emit("safe", this.#subject);
    this.#inJeopardy = false;
  }

  #endedError(): NotHeldError {
    return this.#lost ?? new NotHeldError(`the lock on ${quote(this.key)} was released`);
  }

  #end(): void {
    this.#ended = true;
    this.#cancelTimer?.();
    this.#runtime.locks.delete(this);
    this.#renewals?.abort();
    this.#signal.abort(() => this.#endedError());
  }

  #arm(): void {
    this.#cancelTimer?.();
    if (this.#ended) return;
    const next = Math.min(this.#wantsRenewal ? this.#nextRenewal : Infinity, this.#validUntil - (this.#lost ? 0 : this.#warningLeadMs));
    this.#cancelTimer = at(Math.min(next, this.#maximumHoldEnd), () => {
      if (this.held && this.#wantsRenewal && now() >= this.#nextRenewal) this.#startRenewal();
      this.#arm();
    });
  }

  #startRenewal(): void {
    this.#nextRenewal = Infinity;
    this.#renew(this.#minimumDue ? 0 : this.#runtime.connector.toleratesDelayUntil(this.#validUntil)).catch(() => {
      this.#nextRenewal = now() + Math.min(this.#renewalInterval / 3, 1000);
      this.#arm();
    });
  }

  async #renew(toleratesDelayUntil = 0): Promise<void> {
    if (!this.held) throw this.#endedError();
    const minimumDue = this.#minimumDue;
    const rest = minimumDue ? Math.min(Math.ceil((this.#holdUntil - now()) / 1000) * 1000, this.#settings.atLeastMs) : 0;
    const leaseMs = Math.max(this.#settings.leaseMs, rest);
    this.#renewals ??= new AbortController();
    const overdueAt = Math.max(now() + renewalAttemptTimeout(this.#settings.leaseMs), toleratesDelayUntil);
    const cancelWatch = this.#runtime.observer.active
      ? at(overdueAt, () => this.#enterJeopardy(new UnavailableError("a renewal is overdue")))
      : undefined;
    let start: number;
    try {
      start = await keep(this.#runtime.connector, this.#grant, leaseMs, this.#validUntil, [this.#renewals.signal], toleratesDelayUntil);
    } catch (error) {
      this.#renewalError = error;
      if (error instanceof NotHeldError) this.lose(ENDED_BY_CLUSTER);
      if (minimumDue && error instanceof RefusedError) {
        this.#minimumDue = undefined;
        minimumDue(error);
      }
      if (!this.held) throw this.#endedError();
      this.#enterJeopardy(error as Error);
      throw error;
    } finally {
      cancelWatch?.();
    }
    if (!this.held) throw this.#endedError(); // a late reply does not revive the lock
    this.#renewalError = undefined;
    this.#reportRenewal();
    this.#validUntil = Math.max(this.#validUntil, leaseDeadline(start, leaseMs));
    if (minimumDue) this.#minimumDue = undefined;
    minimumDue?.();
    this.#nextRenewal = this.#minimumDue ? 0 : start + this.#renewalInterval;
    this.#arm();
  }

  /** Signals the loss, but keeps others out while the scope still runs: the grant outlives an outage or a close. */
  async #renewAfterLoss(why: string): Promise<void> {
    const { leaseMs } = this.#settings;
    this.#ended = true;
    this.#renewals?.abort(); // this loop takes over from a renewal in flight
    this.#renewals = new AbortController();
    const { signal } = this.#renewals;
    this.#signalLoss(why);
    if (this.#nextRenewal !== Infinity) await until(undefined, this.#nextRenewal, [signal]);
    const dropped = () => this.handle && !this.handle.deref();
    while (!signal.aborted && !dropped()) {
      if (now() >= this.#maximumHoldEnd) {
        // Stay tracked while the grant may last, so that even a closed client releases it when the scope ends.
        await until(undefined, this.#maximumHoldEnd + leaseMs, [signal]);
        break;
      }
      let next = now() + renewalAttemptTimeout(leaseMs);
      try {
        // A closed client does not keep the process alive. Only a search without a deadline lets it exit.
        if (this.#runtime.closing) await this.#runtime.connector.awaitLeader(Infinity, [signal], 0);
        const deadline = Math.min(now() + TRANSPORT_TIMEOUT_MS, this.#maximumHoldEnd);
        const start = await keep(this.#runtime.connector, this.#grant, leaseMs, deadline, [signal]);
        next = start + this.#renewalInterval;
      } catch (error) {
        if (error instanceof NotHeldError) break;
      }
      await until(undefined, next, [signal]);
    }
    this.#end();
  }

  async #release(delayMs: number): Promise<void> {
    this.checkExpiry();
    const lost = this.#ended ? this.#lost : undefined;
    const holdUntil = Math.max(delayMs && now() + delayMs, this.#holdUntil);
    this.#end();
    const releasing = this.#runtime.releaser.release(this.#grant, holdUntil);
    if (lost) {
      // The server's lease may still be running. The caller need not wait long for a cluster that may be gone.
      await this.#runtime.briefly(releasing);
      throw lost;
    }
    try {
      await releasing;
    } catch (error) {
      if (error instanceof NotHeldError) {
        if (this.#releaseFailed) return; // the earlier release has gone on in the background
        this.#signalLoss(ENDED_BY_CLUSTER);
        throw this.#endedError();
      }
      this.#releaseFailed ||= !(error instanceof RefusedError);
      this.#releasing = undefined; // the caller may try again
      throw error;
    }
  }
}

onDispose(HeldLock, (lock) => lock.dispose());

/** Releases a lock whose work is done, so a release that merely got no answer is not a failure. */
export async function releaseAfterWork(lock: Pick<Lock, "release">, runtime: Runtime): Promise<void> {
  try {
    await lock.release();
  } catch (error) {
    if (error instanceof LockLostError || error instanceof RefusedError) throw error;
    runtime.observer.warn(`the release is retried in the background until the client is closed: ${messageOf(error)}`);
  }
}
