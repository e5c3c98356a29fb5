// The acquire of one key (wire/PROTOCOL.md, section 15). It is never sent again once it may have been sent.

import { TRANSPORT_TIMEOUT_MS } from "./call";
import { RECENT_CALL_MS } from "./connector";
import { enclosingGrants, refuseIfEnclosed } from "./enclosing";
import {
  BusyError, IndeterminateError, messageOf, printable, quote, refusal, TimeoutError, UnavailableError, UnknownRunError,
} from "./errors";
import type { Exchange } from "./exchange";
import type { LockSettings } from "./input";
import { leaseDeadline } from "./lease";
import { Orphans } from "./orphans";
import { afterInput, monotonic } from "./realtime";
import { keep } from "./requests";
import type { GrantRef } from "./requests";
import type { Runtime } from "./runtime";
import { isOnce, unusedResult } from "./scheduled";
import { aborted, backoff, confirmed, now, until } from "./time";
import type { Signals } from "./time";
import { isShort, MAX_SHORT_MS, RefusalCode, ReplyOp, RequestOp } from "./wire";
import type { DoneReply, GrantReply, Request } from "./wire";

/** How long a caller that has given up waits for the answer to its cancel, and for the release of a grant. */
const CANCEL_GRACE_MS = 500;
/** A shorter delay before sending is no reason for a frame in milliseconds. */
const NOTICEABLE_DELAY_MS = 20;
const MAX_RETRY_BACKOFF_MS = 500;

export interface Grant extends GrantRef {
  slot: number;
  /** The earliest time at which the lease can have started. */
  leaseStart: number;
  /** The length of that first lease. */
  leaseMs: number;
  receivedAt: number;
  /** The start of a minimum hold, on the plain monotonic clock. */
  heldSince: number;
}

/** Ends the acquire of a job that is to be skipped. No caller sees it, so no skip pays for a stack trace. */
export const ALREADY_DONE = new Error("the job has succeeded within its period");

export class Acquisition {
  readonly #start = now();
  /** That of the settings, or 0 for the attempt of runInTurn after the wait. */
  #waitMs: number;
  /** No request is written from then on (rule no-late-send). */
  #sendDeadline: number;
  /** The total deadline, until which a reply is awaited (rule one-deadline). */
  readonly #deadline: number;
  #orphans?: Orphans;
  /** Whether an earlier request of this call was redirected, or its outcome is unknown. */
  #resent = false;

  /**
   * The wait counts from `since`, which precedes the call if it is one of several keys. `leaseMs` is the first lease,
   * which may exceed that of the settings to cover the minimum hold.
   */
  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly settings: LockSettings,
    private readonly signals: Signals,
    since: number,
    private readonly leaseMs: number,
  ) {
    this.#waitMs = settings.waitMs;
    this.#deadline = since + settings.waitMs + TRANSPORT_TIMEOUT_MS;
    this.#sendDeadline = settings.waitMs > 0 ? since + settings.waitMs : this.#deadline;
  }

  async run(): Promise<Grant> {
    const { key, settings: { limit }, signals, runtime } = this;
    const enclosing = enclosingGrants(runtime.enclosing, key);
    if (enclosing.length > 0) {
      await refuseIfEnclosed(runtime.connector, enclosing, { key, limit, deadline: this.#sendDeadline, signals });
    }

    try {
      for (let failures = 0; ; failures++) {
        try {
          return await this.#attempt();
        } catch (error) {
          if (!(error instanceof IndeterminateError)) throw await this.#conclude(error);
          if (!this.#mayRetry()) throw error;
        }

        this.#resent = true;
        const retryAt = now() + backoff(failures, MAX_RETRY_BACKOFF_MS);
        await until(undefined, Math.min(retryAt, this.#sendDeadline), this.signals);
      }
    } finally {
      this.#orphans?.finish();
    }
  }

  /**
   * Like run, for a key whose turn comes after others, which may have used up the wait. If no leader has taken its
   * request by the end of the wait, it gets one attempt as with a wait of 0 (rule several-keys).
   */
  async runInTurn(): Promise<Grant> {
    try {
      return await this.run();
    } catch (error) {
      const waitEnded = this.#waitMs > 0 && now() >= this.#sendDeadline;
      if (!waitEnded || !(error instanceof UnavailableError)) throw error;
    }

    this.#waitMs = 0;
    this.#sendDeadline = this.#deadline;
    return this.run();
  }

  /** Reports whether an indeterminate attempt may be followed by one with another owner (rule new-attempt). */
  #mayRetry(): boolean {
    const stillWaiting = this.#waitMs > 0 && !aborted(this.signals) && now() < this.#sendDeadline;
    return this.settings.retry && stillWaiting;
  }

  get #name(): string {
    return `${isOnce(this.settings) ? "once" : "acquire"} ${quote(this.key)}`;
  }

  #indeterminate(why: string, cause?: unknown): IndeterminateError {
    const options = cause === undefined ? {} : { cause };
    return new IndeterminateError(`${this.#name}: the outcome is unknown: ${why}`, options);
  }

  #timeout(): TimeoutError {
    return new TimeoutError(`${this.#name}: the key was not free within ${this.settings.waitMs} ms`);
  }

  #refusal(reply: { code: number; text: string }): Error {
    if (reply.code === RefusalCode.UnknownRun) {
      return new UnknownRunError(`${this.#name}: the job was not started: ${printable(reply.text)}; `
        + "check whether it is complete, and run it again if not");
    }

    const concernsMinimum = reply.code === RefusalCode.BadLease && this.leaseMs > this.settings.leaseMs;
    return refusal(concernsMinimum ? `atLeastMs: ${this.#name}` : this.#name, reply);
  }

  #addOrphan(attempt: Exchange, queuedUntil: number): void {
    this.#orphans ??= new Orphans(this.runtime, this.key, this.settings);
    this.#orphans.add(attempt, queuedUntil);
  }

  /** Returns the call's error. A definite failure of the last attempt says nothing about the earlier ones. */
  async #conclude(error: unknown): Promise<unknown> {
    if (!this.#orphans) return error;

    // These say that the job must not run, whatever has become of those attempts (rule once-skip).
    const endsRun = error === ALREADY_DONE || error instanceof UnknownRunError;
    if (isOnce(this.settings) && endsRun) return error;

    if (error instanceof TimeoutError) {
      const noOrphan = await this.#orphans.confirmNone(this.#deadline, this.signals);
      if (noOrphan) return error;
    }
    const why = `an earlier attempt may hold the key, and the last one failed: ${messageOf(error)}`;
    return this.#indeterminate(why, error);
  }

  /** Makes one attempt, with one owner. */
  async #attempt(): Promise<Grant> {
    const { connector } = this.runtime;
    // The owner is chosen at the first write, or each process restored from an image of this one would repeat it.
    let owner = 0n;

    for (;;) {
      aborted(this.signals)?.throwIfAborted();
      if (now() >= this.#sendDeadline) {
        // This is no timeout, which callers take to mean that the key is held (rule timeout-means-taken).
        throw new UnavailableError(`${this.#name}: no leader took the request in time`);
      }

      const prompt = now() - this.#start < RECENT_CALL_MS;
      const promptAt = prompt ? 0 : Infinity;
      const session = connector.session ?? await connector.awaitLeader(this.#sendDeadline, this.signals, promptAt);

      const exchange = session.sendAcquire((time) => this.#build(time), owner, this.#sendDeadline);
      exchange.toleratesDelay = !prompt;
      await until(exchange.settled, this.#sendDeadline, this.signals);
      session.withdraw(exchange);
      if (!exchange.outcome) await this.#awaitLateReply(exchange);

      const { outcome } = exchange;
      owner = exchange.owner;
      switch (outcome?.op) {
        case ReplyOp.Acquired:
        case ReplyOp.Granted:
          return this.#deliver(exchange, this.#grantOf(exchange, outcome));
        case ReplyOp.Done:
          await this.#warnIfNextTick(outcome, exchange.settledAt);
          throw ALREADY_DONE;
        case ReplyOp.Timeout:
          aborted(this.signals)?.throwIfAborted();
          throw this.#timeout();
        case ReplyOp.Busy:
          throw new BusyError(`${this.#name}: ${outcome.reason ?? "the queue or the server is full"}; try again later`);
        case ReplyOp.Refused:
          throw this.#refusal(outcome);
        case "unknown":
          this.#addOrphan(exchange, waitEnd(exchange));
          throw this.#indeterminate(outcome.cause.message, outcome.cause);
        case ReplyOp.Moved:
          this.#resent = true;
          break;
        default: // it is unsent, so the next session takes it
      }
    }
  }

  async #warnIfNextTick(done: DoneReply, receivedAt: number): Promise<void> {
    const { run } = this.settings;
    const warned = run && this.runtime.nextTickWarning.warnIfDue(this.key, run, done, receivedAt);

    // Node prints a warning only after the pending microtasks, in which the caller could call process.exit.
    if (warned) await new Promise<void>(afterInput);
  }

  #build(time: number): Request | undefined {
    if (time >= this.#sendDeadline || aborted(this.signals)) return undefined;
    const { key, settings, leaseMs } = this;
    const { limit, value, run } = settings;

    // The server gets only what is left of the wait, and 0 stays 0 (rules wire-wait and wait-zero).
    const waitMs = Math.min(Math.ceil(this.#sendDeadline - time), this.#waitMs);
    if (run) {
      return { op: RequestOp.Run, waitMs, leaseMs, periodMs: run.periodMs, callMs: time - run.calledAt, key, value };
    }

    // A late request says how long its call has waited, to take its place in the queue (rule keep-place).
    const elapsed = time - this.#start;
    const delayed = this.#resent || elapsed >= NOTICEABLE_DELAY_MS;
    const late = delayed && waitMs > 0;

    // A whole number of seconds leaves a fraction once earlier keys have used a part of it.
    const waitSeconds = Math.ceil(waitMs / 1000);
    const fractional = waitSeconds * 1000 - waitMs >= NOTICEABLE_DELAY_MS;
    const needsMilliseconds = fractional || !isShort(leaseMs) || !isShort(this.#waitMs);
    const needsMoreFields = late || limit !== 1 || value !== "";
    if (needsMilliseconds || needsMoreFields) {
      const queuedMs = late ? Math.floor(elapsed) : 0;
      return { op: RequestOp.AcquireExt, waitMs, leaseMs, limit, queuedMs, key, value };
    }
    return { op: RequestOp.Acquire, wait: waitSeconds, lease: leaseMs / 1000, key };
  }

  /** Waits for the reply once the wait has ended or the caller has given up. It returns only with an outcome. */
  async #awaitLateReply(exchange: Exchange): Promise<void> {
    const { session } = exchange;
    if (!aborted(this.signals)) {
      if (this.#waitMs > MAX_SHORT_MS) session.cancel(exchange); // the server's clock may have drifted
      await until(exchange.settled, this.#deadline, this.signals);
    }

    // With no outcome before the deadline, the caller has given up (rule cancel).
    if (!exchange.outcome && now() < this.#deadline) {
      session.cancel(exchange);
      await until(exchange.settled, Math.min(now() + CANCEL_GRACE_MS, this.#deadline));
    }
    if (exchange.outcome) return;

    if (now() < this.#deadline) {
      this.runtime.cleanUp(this.#abandon(exchange));
      throw this.#indeterminate("the cancel was not answered", aborted(this.signals)?.reason);
    }
    // This settles the exchange as unknown (rule close-session).
    session.close(new Error(`${session.route.address.name} did not answer an acquire by its deadline`));
  }

  /** Cleans up after a caller that has left. Other calls share the session, so it stays open until the deadline. */
  async #abandon(exchange: Exchange): Promise<void> {
    await until(exchange.settled, this.#deadline);
    if (!exchange.outcome) exchange.session.close(new Error("a cancelled acquire was not answered by its deadline"));

    const outcome = await exchange.settled;
    if (outcome.op === ReplyOp.Acquired || outcome.op === ReplyOp.Granted) {
      await this.runtime.releaser.discard(this.#grantOf(exchange, outcome));
    } else if (outcome.op === "unknown") {
      // The call has ended, and has already finished its own Orphans.
      const orphans = new Orphans(this.runtime, this.key, this.settings);
      orphans.add(exchange, waitEnd(exchange));
      orphans.finish();
    }
  }

  #grantOf({ session, sentAt, settledAt }: Exchange, reply: GrantReply): Grant {
    return {
      key: this.key,
      token: reply.token,
      slot: reply.slot,
      generation: session.generation,
      result: unusedResult(this.settings),
      // The server's clock measures the wait. It may run fast, but no lease starts after its grant has arrived.
      leaseStart: Math.min(sentAt + reply.waitedMs, settledAt),
      leaseMs: this.leaseMs,
      receivedAt: settledAt,
      heldSince: monotonic(),
    };
  }

  /** The final validity check. A grant that fails it is released. */
  async #deliver(exchange: Exchange, grant: Grant): Promise<Grant> {
    const { signals, leaseMs } = this;
    const { connector, releaser } = this.runtime;
    if (grant.receivedAt - exchange.sentAt > MAX_SHORT_MS) {
      // The clocks may have drifted apart by more than the margin (rule long-wait). Without a renewal, the
      // lease counts as expired.
      grant.leaseStart = await keep(connector, grant, leaseMs, this.#deadline, signals).catch(() => -Infinity);
    }

    const gaveUp = aborted(signals);
    const deadline = Math.min(this.#deadline, leaseDeadline(grant.leaseStart, leaseMs));
    const valid = now() < deadline && grant.generation === connector.generation;
    if (valid && !gaveUp) return grant;

    const released = await confirmed(releaser.discard(grant), Math.min(now() + CANCEL_GRACE_MS, this.#deadline));
    if (!released) this.#addOrphan(exchange, grant.receivedAt);
    if (gaveUp && released) throw gaveUp.reason;
    throw this.#indeterminate("the grant came too late to be used", gaveUp?.reason);
  }
}

/** Returns when the wait that was sent ends on the server, not counting the time in flight. */
function waitEnd({ request, sentAt }: Exchange): number {
  if (request?.op === RequestOp.AcquireExt || request?.op === RequestOp.Run) return sentAt + request.waitMs;
  if (request?.op === RequestOp.Acquire) return sentAt + request.wait * 1000;
  return sentAt;
}
