// The acquire of one key (wire/PROTOCOL.md, section 15). It is never sent again once it may have been sent.

import { RECENT_CALL_MS } from "./connector";
import { BusyError, IndeterminateError, messageOf, needsVersion2, quote, refusal, TimeoutError, UnavailableError } from "./errors";
import type { Exchange } from "./exchange";
import type { LockSettings } from "./input";
import { Orphans } from "./orphans";
import { keep, TRANSPORT_TIMEOUT_MS } from "./requests";
import type { GrantRef } from "./requests";
import type { Runtime } from "./runtime";
import type { Session } from "./session";
import { aborted, backoff, confirmed, now, until } from "./time";
import type { Signals } from "./time";
import { isShort, MAX_SHORT_MS, ReplyOp, RequestOp } from "./wire";
import type { Request } from "./wire";

/** How long a caller that has given up waits for the answer to its cancel, and for the release of a grant. */
const CANCEL_GRACE_MS = 500;
/** A shorter delay before sending is no reason for a frame in milliseconds. */
const NOTICEABLE_DELAY_MS = 20;

export interface Grant extends GrantRef {
  slot: number;
  /** The earliest time at which the lease can have started. */
  leaseStart: number;
  receivedAt: number;
}

/** Returns when a lock counts as lost. The margin covers late timers and a clock that is slewed by up to 1/12. */
export function leaseDeadline(leaseStart: number, leaseMs: number): number {
  return leaseStart + leaseMs * 0.9;
}

export class Acquire {
  readonly #start = now();
  readonly #sendDeadline: number;
  readonly #deadline: number;
  #orphans?: Orphans;
  #resent = false;

  /** The wait counts from `since`, which precedes the call if it is one of several keys. */
  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly settings: LockSettings,
    private readonly signals: Signals,
    since: number,
  ) {
    this.#deadline = since + settings.waitMs + TRANSPORT_TIMEOUT_MS;
    this.#sendDeadline = settings.waitMs > 0 ? since + settings.waitMs : this.#deadline;
  }

  async run(): Promise<Grant> {
    try {
      for (let failures = 0; ; failures++) {
        try {
          return await this.#attempt();
        } catch (error) {
          if (!(error instanceof IndeterminateError)) throw await this.#conclude(error);
          if (!this.settings.retry || this.settings.waitMs === 0 || aborted(this.signals) || now() >= this.#sendDeadline) throw error;
        }
        this.#resent = true;
        await until(undefined, Math.min(now() + backoff(failures, 500), this.#sendDeadline), this.signals);
      }
    } finally {
      this.#orphans?.finish();
    }
  }

  get #name(): string {
    return `acquire ${quote(this.key)}`;
  }

  #indeterminate(why: string, cause?: unknown): IndeterminateError {
    return new IndeterminateError(`${this.#name}: the outcome is unknown: ${why}`, cause === undefined ? {} : { cause });
  }

  #timeout(): TimeoutError {
    return new TimeoutError(`${this.#name}: the key was not free within ${this.settings.waitMs} ms`);
  }

  #addOrphan(attempt: Exchange, queuedUntil: number): void {
    this.#orphans ??= new Orphans(this.runtime, this.key, this.settings);
    this.#orphans.add(attempt, queuedUntil);
  }

  /** Returns the call's error. A definite failure of the last attempt says nothing about the earlier ones. */
  async #conclude(error: unknown): Promise<unknown> {
    if (!this.#orphans) return error;
    if (error instanceof TimeoutError && await this.#orphans.confirmNone(this.#deadline, this.signals)) return error;
    return this.#indeterminate(`an earlier attempt may hold the key, and the last one failed: ${messageOf(error)}`, error);
  }

  /** Makes one attempt, with one owner. */
  async #attempt(): Promise<Grant> {
    const { connector } = this.runtime;
    let owner = 0n; // until it is first written, or a memory image of a waiting call would repeat it
    for (let first = true; ; first = false) {
      aborted(this.signals)?.throwIfAborted();
      if (now() >= this.#sendDeadline) {
        // Callers take the timeout of an immediate attempt to mean that the key is held.
        if (first && this.settings.waitMs > 0) throw this.#timeout();
        throw new UnavailableError(`${this.#name}: no leader took the request in time`);
      }
      const prompt = now() - this.#start < RECENT_CALL_MS;
      const session = connector.session ?? await connector.awaitLeader(this.#sendDeadline, this.signals, prompt ? 0 : Infinity);
      this.#checkSupport(session);
      const exchange = session.sendAcquire((time) => this.#build(session, time), owner, this.#sendDeadline);
      exchange.toleratesDelay = !prompt;
      await until(exchange.settled, this.#sendDeadline, this.signals);
      session.withdraw(exchange);
      if (!exchange.outcome) await this.#awaitLateReply(exchange);

      const { outcome } = exchange;
      ({ owner } = exchange);
      switch (outcome?.op) {
        case ReplyOp.Acquired:
        case ReplyOp.Granted:
          return this.#deliver(exchange, this.#grantOf(exchange, outcome));
        case ReplyOp.Timeout:
          aborted(this.signals)?.throwIfAborted();
          throw this.#timeout();
        case ReplyOp.Busy:
          throw new BusyError(`${this.#name}: ${outcome.reason ?? "the queue or the server is full"}; try again later`);
        case ReplyOp.Refused:
          throw refusal(this.#name, outcome);
        case "unknown":
          this.#addOrphan(exchange, waitEnd(exchange));
          throw this.#indeterminate(outcome.cause.message, outcome.cause);
        default: // redirected or unsent
          this.#resent ||= outcome?.op === ReplyOp.Moved;
      }
    }
  }

  #checkSupport({ peer }: Session): void {
    const { waitMs, leaseMs, limit, value, atLeastMs } = this.settings;
    if (atLeastMs > 0 && (peer?.oldest ?? 1) < 2) throw needsVersion2("atLeastMs");
    if (peer) return;
    if (limit !== 1) throw needsVersion2("a lock with several holders");
    if (value) throw needsVersion2("a value");
    if (waitMs > MAX_SHORT_MS) throw needsVersion2("a wait over 255 s");
    if (!isShort(leaseMs)) throw needsVersion2("a lease that is not a whole number of seconds up to 255");
  }

  #build(session: Session, time: number): Request | undefined {
    if (time >= this.#sendDeadline || aborted(this.signals)) return undefined;
    const { key, settings } = this;
    const { leaseMs, limit, value } = settings;
    const waitMs = settings.waitMs && Math.min(Math.ceil(this.#sendDeadline - time), settings.waitMs);
    const elapsed = time - this.#start;
    const late = waitMs > 0 && (this.#resent || elapsed >= NOTICEABLE_DELAY_MS);
    const waitSeconds = Math.ceil(waitMs / 1000);
    // A whole number of seconds leaves a fraction once earlier keys have used a part of it.
    const fractional = waitSeconds * 1000 - waitMs >= NOTICEABLE_DELAY_MS;
    if (session.peer && (late || fractional || limit !== 1 || value || !isShort(leaseMs) || !isShort(settings.waitMs))) {
      return { op: RequestOp.AcquireExt, waitMs, leaseMs, limit, queuedMs: late ? Math.floor(elapsed) : 0, key, value };
    }
    return { op: RequestOp.Acquire, wait: waitSeconds, lease: leaseMs / 1000, key };
  }

  /** Waits for the reply once the wait has ended or the caller has given up. It returns only with an outcome. */
  async #awaitLateReply(exchange: Exchange): Promise<void> {
    const { session } = exchange;
    if (!aborted(this.signals)) {
      if (this.settings.waitMs > MAX_SHORT_MS) session.cancel(exchange); // the server's clock may have drifted
      await until(exchange.settled, this.#deadline, this.signals);
    }
    if (!exchange.outcome && now() < this.#deadline) {
      session.cancel(exchange);
      await until(exchange.settled, Math.min(now() + CANCEL_GRACE_MS, this.#deadline));
    }
    if (exchange.outcome) return;
    if (now() < this.#deadline) {
      this.runtime.cleanUp(this.#abandon(exchange));
      throw this.#indeterminate("the cancel was not answered", aborted(this.signals)?.reason);
    }
    session.close(new Error(`${session.route.address.name} did not answer an acquire by its deadline`));
  }

  /** Cleans up after a caller that has left. Other calls share the session, so it stays open until the deadline. */
  async #abandon(exchange: Exchange): Promise<void> {
    await until(exchange.settled, this.#deadline);
    if (!exchange.outcome) exchange.session.close(new Error("a cancelled acquire was not answered by its deadline"));
    const outcome = await exchange.settled;
    if (outcome.op === ReplyOp.Acquired || outcome.op === ReplyOp.Granted) await this.runtime.releaser.discard(this.#grantOf(exchange, outcome));
    if (outcome.op !== "unknown") return;
    const orphans = new Orphans(this.runtime, this.key, this.settings);
    orphans.add(exchange, waitEnd(exchange));
    orphans.finish();
  }

  #grantOf({ session, sentAt, settledAt }: Exchange, reply: { token: bigint; slot: number; waitedMs: number }): Grant {
    return {
      key: this.key, token: reply.token, slot: reply.slot, generation: session.generation,
      leaseStart: Math.min(sentAt + reply.waitedMs, settledAt), receivedAt: settledAt,
    };
  }

  /** The final validity check. A grant that fails it is released. */
  async #deliver(exchange: Exchange, grant: Grant): Promise<Grant> {
    const { runtime: { releaser, connector }, signals, settings } = this;
    if (grant.receivedAt - exchange.sentAt > MAX_SHORT_MS) {
      // The clocks may have drifted apart by more than the margin.
      grant.leaseStart = await keep(connector, grant, settings.leaseMs, this.#deadline, signals).catch(() => -Infinity);
    }
    const gaveUp = aborted(signals);
    const deadline = Math.min(this.#deadline, leaseDeadline(grant.leaseStart, settings.leaseMs));
    if (!gaveUp && now() < deadline && grant.generation === connector.generation) return grant;

    const released = await confirmed(releaser.discard(grant), Math.min(now() + CANCEL_GRACE_MS, this.#deadline));
    if (!released) this.#addOrphan(exchange, grant.receivedAt);
    throw gaveUp && released ? gaveUp.reason : this.#indeterminate("the grant came too late to be used", gaveUp?.reason);
  }
}

/** Returns when the wait that was sent ends on the server, not counting the time in flight. */
function waitEnd({ request, sentAt }: Exchange): number {
  if (request?.op === RequestOp.AcquireExt) return sentAt + request.waitMs;
  return sentAt + (request?.op === RequestOp.Acquire ? request.wait * 1000 : 0);
}
