// A held lock: its lease deadline, renewal, loss and release.
//
// A job is a function or an `await using` block whose end will release the lock. A lock ends in up to three steps:
//   - Its holder is told to stop (#signalLoss). For a function, that comes shortly before the lease deadline.
//   - It is no longer held (#ended). The grant of a job that still runs is renewed all the same, to keep others out.
//     So is that of a handle whose program has not been told of the loss (markTold), because its work goes on too.
//   - The client stops renewing and tracking it (#finish).

import type { Grant } from "./acquire";
import type { Lock, LockSet, ReleaseOptions } from "./api";
import { TRANSPORT_TIMEOUT_MS } from "./call";
import { onDispose } from "./dispose";
import { LockLostError, messageOf, NotHeldError, quote, RefusedError, UnavailableError } from "./errors";
import { checkDelay, checkOptions } from "./input";
import type { LockSettings } from "./input";
import { leaseDeadline, renewalAttemptTimeout, renewalInterval, renewalRetryPause, warningLead } from "./lease";
import { monotonic } from "./realtime";
import { keep } from "./requests";
import type { Runtime } from "./runtime";
import { isOnce } from "./scheduled";
import { CheckedSignal } from "./signal";
import { StillRenewedWarning } from "./stillrenewed";
import { at, now, promptlyAt, until } from "./time";
import type { Cancel } from "./time";
import type { JobResult } from "./wire";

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
  #cancelTimer?: Cancel;

  // The lease and its renewal.
  #validUntil: number;
  /** Infinity while a background renewal is in flight. */
  #nextRenewal: number;
  /** Every lock is renewed until its call has all of its keys. */
  #autoRenew = true;
  /** Cancels the renewals in flight. */
  #renewals?: AbortController;
  #renewalError?: unknown;
  #inJeopardy = false;

  // The minimum and the maximum hold.
  /** The key stays taken until this time of the plain monotonic clock, however soon it is released. */
  #holdUntil = 0;
  /** Set while a renewal that reaches #holdUntil is due. It receives the outcome. */
  #minimumDue?: (refusal?: RefusedError) => void;
  /** The lock is lost then, and is not renewed even for a job that still runs. */
  #maximumHoldEnd = Infinity;

  // The loss.
  /** How long before the deadline the signal aborts. */
  #warningLeadMs = 0;
  #guardsJob = false;
  #told = false;
  #lost?: LockLostError;
  #onLoss?: (error: LockLostError) => void;
  #ended = false;
  #stillRenewed?: StillRenewedWarning;

  // The release.
  #releasing?: Promise<void>;
  /** Whether a release has failed other than by a refusal, so that it may still take effect. */
  #releaseFailed = false;
  /** Whether the job's success is being recorded. Its work is done then, so no loss is reported. */
  #recording = false;
  #leakReported = false;

  constructor(runtime: Runtime, grant: Grant, settings: LockSettings) {
    this.key = grant.key;
    this.token = grant.token;
    this.slot = grant.slot;
    this.#runtime = runtime;
    this.#grant = grant;
    this.#settings = settings;
    this.#validUntil = leaseDeadline(grant.leaseStart, grant.leaseMs);
    this.#nextRenewal = grant.leaseStart + renewalInterval(settings.leaseMs);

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

  /** Whether the maximum hold has passed, even if the lock was lost for another reason before. */
  get overran(): boolean {
    return now() >= this.#maximumHoldEnd;
  }

  renew(): Promise<void> {
    return this.#runtime.perform("renew", this.key, () => this.#renew());
  }

  async release(options: ReleaseOptions = {}): Promise<void> {
    // A waiter would repeat the job, so once keeps its lock until the function has ended.
    const awaitsResult = isOnce(this.#settings) && this.#grant.result === undefined;
    if (awaitsResult) return;

    let delayMs: number;
    try {
      checkOptions(options, ["delayMs"]);
      delayMs = checkDelay(options.delayMs);
    } catch (error) {
      this.#letExpire();
      throw error;
    }

    this.#releasing ??= this.#runtime.perform("release", this.key, () => this.#release(delayMs));
    await this.#releasing;
  }

  /** Ends the block of `await using`. The outcome of an earlier release has been reported to its caller. */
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
    const { atLeastMs, atMostMs, autoRenew } = this.#settings;
    this.#autoRenew = autoRenew;
    if (atLeastMs > 0) this.#holdUntil = last.#grant.heldSince + atLeastMs;
    if (atMostMs > 0) {
      this.#maximumHoldEnd = last.#grant.receivedAt + atMostMs;
      this.#arm();
    }

    // The minimum counts from the last grant, and the lease of an earlier key began before that.
    const leaseCoversMinimum = this === last || atLeastMs === 0;
    const stale = !autoRenew && this.#validUntil < last.#validUntil - STALE_MS;
    if (leaseCoversMinimum && !stale) return undefined;

    return new Promise((resolve) => {
      this.#minimumDue = resolve;
      if (!this.#renewing) this.#startRenewal(); // otherwise it follows the renewal in flight
    });
  }

  /** Releases a lock under which no work was done, and resolves to whether it has certainly ended within 5 s. */
  discard(): Promise<boolean> {
    this.#finish();
    return this.#runtime.releaser.discard(this.#grant);
  }

  /** Declares that a job runs under the lock. */
  guardJob(): void {
    this.#guardsJob = true;
    this.#grant.result = undefined; // the job has started, and has no result yet
  }

  /** Sets what the release reports, if the job is a scheduled one. */
  setResult(result: JobResult): void {
    if (this.#settings.run) this.#grant.result = result;
  }

  /**
   * Ends the lock with `record` in place of a release. Until then the grant is renewed, even after its lease deadline
   * and its maximum hold, so that no waiter repeats the job (rule once-record).
   */
  releaseBy(record: (grant: Grant) => Promise<{ grantWasGone: boolean }>): Promise<void> {
    this.#recording = true;
    this.#maximumHoldEnd = Infinity;
    this.#warningLeadMs = 0;
    this.#signal.abort(() => this.#endedError());

    this.#releasing = this.#runtime.perform("release", this.key, async () => {
      const { grantWasGone } = await record(this.#grant).finally(() => this.#finish());
      // After the deadline the grant may simply have expired during the recording.
      const endedUnderJob = grantWasGone && now() < this.#validUntil;
      if (!endedUnderJob) return;

      this.#recording = false;
      this.#signalLoss("it was broken or released by its token while the job ran; the job's success is recorded");
      throw this.#endedError();
    });
    return this.#releasing;
  }

  /**
   * Records that the program knows of a loss, or has the means to learn of one. It may then drop a lost lock without
   * releasing it, so only a job's is still renewed (rule renew-until-told).
   */
  markTold(): void {
    if (this.#told) return;
    this.#told = true;
    if (this.#ended && !this.#guardsJob) this.#finish();
  }

  /** Makes the signal abort early enough for a function under the lock to stop. */
  notifyNearExpiry(): void {
    this.#warningLeadMs = warningLead(this.#settings.leaseMs);
    this.#arm();
  }

  /** Aborts the signal without ending the lock. */
  interrupt(reason: unknown): void {
    this.#signal.abort(() => reason);
  }

  onLoss(callback: (error: LockLostError) => void): void {
    this.#onLoss = callback;
  }

  /** Follows the loss of any key of its set. It lets this key expire, unless a job may still run under it. */
  loseWithSet(): void {
    this.#warnWhileRenewed();
    if (this.#mayHaveJob) return;
    this.#autoRenew = false;
    this.#minimumDue = undefined;
  }

  /** Compares the clock with the deadline and the maximum hold. */
  checkExpiry(): void {
    if (this.#ended) return;

    // If both have passed, the earlier one is the reason.
    const time = now();
    if (this.#maximumHoldEnd <= Math.min(time, this.#validUntil)) {
      this.giveUp(`it has reached its maximum hold of ${this.#settings.atMostMs} ms`);
      return;
    }

    const left = this.#validUntil - time;
    if (left > this.#warningLeadMs) return;

    const why = this.#renewalError
      ? `renewal failed: ${messageOf(this.#renewalError)}`
      : "its lease was not renewed in time";
    if (left > 0) this.#signalLoss(why);
    else this.giveUp(why);
  }

  /** Ends the lock for its holder. The grant of a job that still runs goes on being renewed. */
  giveUp(why: string): void {
    if (this.#ended) return;
    if (this.#mayHaveJob && this.#autoRenew) void this.#renewAfterLoss(why);
    else this.lose(why);
  }

  /** Ends a grant that cannot be renewed any more. */
  lose(why: string): void {
    if (!this.#runtime.locks.has(this)) return;
    this.#ended = true; // before any listener runs
    this.#signalLoss(why);
    this.#finish();
  }

  /** Warns once if no code can release the lock. It stays held, because work may depend on it. */
  reportLeak(): void {
    const renewed = this.#autoRenew && !this.#ended;
    if (this.#leakReported || !renewed || !this.#unreachable) return;

    this.#leakReported = true;
    this.#runtime.observer.warn(`the lock on ${quote(this.key)} was never released, and the program no longer `
      + "refers to it; it is renewed until the client is closed. Use withLock, which releases it");
  }

  /** Warns at doubling intervals about a job that runs on after a loss, because it keeps the key until it ends. */
  warnIfStillRenewed(): void {
    if (!this.#stillRenewed) return;

    const renewed = this.#autoRenew && now() < this.#maximumHoldEnd;
    if (renewed) this.#stillRenewed.warnIfDue(this.#runtime.observer);
  }

  /**
   * Ends the renewals after a release was refused for its arguments, because the program may never ask again. The end
   * of a job releases its lock anyway (rule delayed-release).
   */
  #letExpire(): void {
    if (this.#guardsJob) return;
    this.#autoRenew = false;
    if (this.#ended) this.#finish();
  }

  #warnWhileRenewed(): void {
    this.#stillRenewed ??= new StillRenewedWarning(this.key, this.#settings.leaseMs);
  }

  get #mayHaveJob(): boolean {
    return this.#guardsJob || !this.#told;
  }

  /** Whether its handle was garbage collected, so that no code can release it. */
  get #unreachable(): boolean {
    return this.handle !== undefined && this.handle.deref() === undefined;
  }

  /** The lock as its caller knows it. */
  get #subject(): Lock {
    const handle = this.handle?.deref();
    return handle && "key" in handle ? handle : this;
  }

  get #renewing(): boolean {
    return this.#nextRenewal === Infinity;
  }

  get #wantsRenewal(): boolean {
    return this.#autoRenew || this.#minimumDue !== undefined;
  }

  /** Tells the holder to stop, once. */
  #signalLoss(why: string): void {
    if (this.#lost || this.#recording) return;
    const lost = new LockLostError(`lost the lock on ${quote(this.key)}: ${why}`);
    this.#lost = lost;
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

  #finish(): void {
    this.#ended = true;
    this.#cancelTimer?.();
    this.#runtime.locks.delete(this);
    this.#renewals?.abort();
    this.#signal.abort(() => this.#endedError());
  }

  /** Sets the timer to the lock's next event. */
  #arm(): void {
    this.#cancelTimer?.();
    if (this.#ended) return;

    const renewalAt = this.#wantsRenewal ? this.#nextRenewal : Infinity;
    const expiryAt = this.#lost ? this.#validUntil : this.#validUntil - this.#warningLeadMs;
    const next = Math.min(renewalAt, expiryAt, this.#maximumHoldEnd);
    const schedule = next === renewalAt ? promptlyAt : at;
    this.#cancelTimer = schedule(next, () => this.#onTimer());
  }

  #onTimer(): void {
    this.checkExpiry();
    const renewalDue = !this.#ended && this.#wantsRenewal && now() >= this.#nextRenewal;
    if (renewalDue) this.#startRenewal();
    this.#arm();
  }

  /** Starts a renewal in the background. */
  #startRenewal(): void {
    this.#nextRenewal = Infinity;
    // The caller may be waiting for the extension to its minimum hold.
    const toleratesDelayUntil = this.#minimumDue ? 0 : this.#runtime.connector.toleratesDelayUntil(this.#validUntil);
    this.#renew(toleratesDelayUntil).catch(() => {
      this.#nextRenewal = now() + renewalRetryPause(this.#settings.leaseMs);
      this.#arm();
    });
  }

  async #renew(toleratesDelayUntil = 0): Promise<void> {
    if (!this.held) throw this.#endedError();

    // A minimum that becomes due while this renewal is in flight needs one of its own.
    const minimumDue = this.#minimumDue;
    const leaseMs = minimumDue ? this.#leaseForMinimum() : this.#settings.leaseMs;
    this.#renewals ??= new AbortController();
    const signals = [this.#renewals.signal];
    const cancelJeopardy = this.#scheduleJeopardy(toleratesDelayUntil);

    let leaseStart: number;
    try {
      const { connector } = this.#runtime;
      leaseStart = await keep(connector, this.#grant, leaseMs, this.#validUntil, signals, toleratesDelayUntil);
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
      cancelJeopardy?.();
    }

    if (!this.held) throw this.#endedError(); // a late reply does not revive the lock
    if (minimumDue) this.#minimumDue = undefined;
    this.#applyRenewal(leaseStart, leaseMs);
    minimumDue?.();
  }

  /** Returns a lease that reaches #holdUntil: the rest in whole seconds, but no more than the minimum itself. */
  #leaseForMinimum(): number {
    const { atLeastMs, leaseMs } = this.#settings;
    const restSeconds = Math.ceil((this.#holdUntil - monotonic()) / 1000);
    const restMs = Math.min(restSeconds * 1000, atLeastMs);
    return Math.max(leaseMs, restMs);
  }

  /** Sets a timer for when a renewal that starts now is overdue, unless nothing would observe that. */
  #scheduleJeopardy(toleratesDelayUntil: number): Cancel | undefined {
    if (!this.#runtime.observer.active) return undefined;

    const overdueAt = Math.max(now() + renewalAttemptTimeout(this.#settings.leaseMs), toleratesDelayUntil);
    return at(overdueAt, () => this.#enterJeopardy(new UnavailableError("a renewal is overdue")));
  }

  #applyRenewal(leaseStart: number, leaseMs: number): void {
    this.#renewalError = undefined;
    this.#reportRenewal();

    // A keep never shortens a lease, such as one that was extended for the minimum hold.
    this.#validUntil = Math.max(this.#validUntil, leaseDeadline(leaseStart, leaseMs));
    this.#nextRenewal = this.#minimumDue ? 0 : leaseStart + renewalInterval(this.#settings.leaseMs);
    this.#onTimer(); // after a long synchronous step the next renewal is due, and a timer would wait for another step
  }

  /**
   * Signals the loss, but keeps others out while the job still runs: the grant outlives an outage or a close (rules
   * renew-after-loss and renew-after-close).
   */
  async #renewAfterLoss(why: string): Promise<void> {
    const { leaseMs } = this.#settings;
    this.#ended = true;
    this.#renewals?.abort(); // this loop takes over from a renewal in flight
    this.#renewals = new AbortController();
    const { signal } = this.#renewals;
    this.#signalLoss(why);

    const untilDue = async (time: number) => {
      if (now() < time) await until(undefined, time, [signal], promptlyAt);
    };
    if (!this.#renewing) await untilDue(this.#nextRenewal);
    while (!signal.aborted) {
      const dropped = this.#told && this.#unreachable;
      if (dropped) break;
      if (now() >= this.#maximumHoldEnd) {
        // Stay tracked while the grant may last, so that even a closed client releases it when the job ends.
        await until(undefined, this.#maximumHoldEnd + leaseMs, [signal]);
        break;
      }

      let next = now() + renewalAttemptTimeout(leaseMs);
      try {
        // Neither a closed client nor a handle keeps the process alive. Only a search without a deadline lets it exit.
        const mayExit = this.#runtime.closing || !this.#guardsJob;
        if (mayExit) await this.#runtime.connector.awaitLeader(Infinity, [signal], 0);
        const deadline = Math.min(now() + TRANSPORT_TIMEOUT_MS, this.#maximumHoldEnd);
        const start = await keep(this.#runtime.connector, this.#grant, leaseMs, deadline, [signal]);
        next = start + renewalInterval(leaseMs);
      } catch (error) {
        if (error instanceof NotHeldError) break;
      }
      await untilDue(next);
    }
    this.#finish();
  }

  async #release(delayMs: number): Promise<void> {
    this.checkExpiry();
    // A lock whose holder was only warned of its expiry is still held, and is released as usual.
    const lost = this.#ended ? this.#lost : undefined;
    const delayEnd = delayMs > 0 ? monotonic() + delayMs : 0;
    const holdUntil = Math.max(delayEnd, this.#holdUntil);
    this.#finish();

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
      if (!(error instanceof RefusedError)) this.#releaseFailed = true;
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
