// The health check of a session. A frozen node or a host without power produces no error, so timeouts detect them.
//
// A silent session is first pinged, then suspected, and at last closed. Suspicion only starts a search, so it comes
// early. Closing makes the session's acquires indeterminate, so it needs evidence that another node leads, or
// DEAD_TIMEOUT_MS. See the rules unresponsive, slow-leader and evidence in wire/PROTOCOL.md.

import type { Address } from "./address";
import type { Exchange } from "./exchange";
import { supersedes } from "./term";
import type { Term } from "./term";
import { at, now } from "./time";
import type { Cancel } from "./time";
import { waitsForKey } from "./wire";

/** How long a session with unanswered requests may be silent before it is pinged. */
export const PING_AFTER_MS = 250;
/** A ping is overdue after this time plus two round trips, but no later than the maximum. */
export const MIN_PING_TIMEOUT_MS = 100;
const MAX_PING_TIMEOUT_MS = 1000;
/**
 * Applies instead to a standby session whose node has not led. No call waits for its replies, and an overdue probe
 * causes a new handshake, which would slow down a follower that is busy with an election.
 */
const FOLLOWER_PING_TIMEOUT_MS = 750;
/** How long a ping may stay unanswered in any case. */
const DEAD_TIMEOUT_MS = 5000;

/** What the health check needs of its Session, and of the latest one with a leader. */
interface CheckedSession {
  readonly route: { readonly address: Address };
  readonly term: Term;
  readonly promoted: boolean;
  readonly usable: boolean;
  readonly calls: readonly Exchange[];
  readonly health: Health;
  readonly supervisor?: { readonly latest?: CheckedSession; readonly idleSilenceMs: number };
  ping(): void;
  suspect(): void;
  close(cause: Error): void;
}

export class Health {
  /** Of the hello or a recent ping, whichever was slower. */
  roundTrip = 0;
  lastRead = now();
  /** Set while the node has left a ping or a request unanswered for too long. */
  suspectedAt?: number;

  /** The time of the first ping since the last read. */
  #pingAt?: number;
  /** Whether a request that tolerates no delay was written since the last read. */
  #expectsReply = false;
  /** Silence before this time does not count, because no reply was due. */
  #busySince = 0;
  #cancelTimer?: Cancel;

  /** `pending` is the session's own map of the requests that are written and unanswered. */
  constructor(private readonly session: CheckedSession, private readonly pending: ReadonlyMap<bigint, Exchange>) {}

  /** Whether nothing has been read since the latest ping. */
  get pingUnanswered(): boolean {
    return this.#pingAt !== undefined;
  }

  recordPing(): void {
    this.#pingAt ??= now();
  }

  /** Must be called before the request becomes pending. */
  recordWrite({ toleratesDelay, sentAt }: Exchange): void {
    // A steady stream of requests must not keep restarting the silence.
    if (this.#expectsReply) return;
    if (!toleratesDelay || this.pending.size === 0) this.#busySince = sentAt;
    this.#expectsReply = !toleratesDelay;
  }

  recordRead(time: number): void {
    this.lastRead = time;
    this.#expectsReply = false;
    this.#pingAt = undefined;
    this.suspectedAt = undefined;
  }

  /** The estimate rises at once and falls by halves, so one fast reply of a slow node does not undo it. */
  recordRoundTrip({ sentAt, settledAt }: Exchange): void {
    this.roundTrip = Math.max(settledAt - sentAt, this.roundTrip / 2);
  }

  /** Starts the checks unless they are running. They stop once no request is pending. */
  start(time: number): void {
    if (!this.#cancelTimer) this.#schedule(time + MIN_PING_TIMEOUT_MS);
  }

  checkSoon(): void {
    this.#schedule(now());
  }

  stop(): void {
    this.#cancelTimer?.();
  }

  /**
   * How long the session may be silent before it is pinged. Calls that can wait allow a longer silence, because the
   * pings of a whole fleet would take the nodes' CPU (rules idle-waiter and patient-renewal).
   */
  get #allowedSilence(): number {
    const { usable, supervisor } = this.session;
    if (this.#expectsReply || !usable || !supervisor) return PING_AFTER_MS;

    for (const { request, toleratesDelay } of this.pending.values()) {
      if (request && !toleratesDelay && !waitsForKey(request)) return PING_AFTER_MS;
    }
    return supervisor.idleSilenceMs;
  }

  /** The time after which a ping is overdue. */
  get #pingTimeout(): number {
    if (this.session.term.epoch === 0n) return FOLLOWER_PING_TIMEOUT_MS;
    return Math.min(MIN_PING_TIMEOUT_MS + 2 * this.roundTrip, MAX_PING_TIMEOUT_MS);
  }

  /** How long a ping may stay unanswered. That is short only on evidence that another node leads. */
  get #closeAfter(): number {
    const { session } = this;
    const idleStandby = !session.promoted && session.calls.length === 0;
    if (idleStandby) return DEAD_TIMEOUT_MS; // no call would gain from an early close

    const latest = session.supervisor?.latest;
    const superseded = latest !== undefined && supersedes(latest.term, session.term);
    return superseded ? this.#pingTimeout : DEAD_TIMEOUT_MS;
  }

  #schedule(time: number): void {
    this.#cancelTimer?.();
    this.#cancelTimer = at(time, (polledAt) => this.#onTimer(polledAt));
  }

  #onTimer(time: number): void {
    const { session } = this;
    this.#cancelTimer = undefined;
    if (this.pending.size === 0) return;

    const silenceStart = Math.max(this.lastRead, this.#busySince);
    const pingDueAt = silenceStart + this.#allowedSilence;
    if (time >= pingDueAt) session.ping();

    const unansweredMs = time - (this.#pingAt ?? time);
    if (unansweredMs >= this.#closeAfter) {
      session.close(new Error(`${session.route.address.name} stopped responding`));
      return;
    }
    if (unansweredMs >= this.#pingTimeout) {
      session.suspect();
      this.#pingSuccessor(time);
    }

    // Look no further ahead than a ping can become overdue, so that a reply or another ping need not move the timer.
    const horizon = time + MIN_PING_TIMEOUT_MS;
    const nextEvent = this.#pingAt === undefined ? pingDueAt : this.#pingAt + this.#pingTimeout;
    this.#schedule(nextEvent > time ? Math.min(nextEvent, horizon) : horizon);
  }

  /** A usable session keeps the search from running, so it is checked while calls are stuck here, even if idle. */
  #pingSuccessor(time: number): void {
    const successor = this.session.supervisor?.latest;
    if (!successor?.usable || this.session.calls.length === 0) return;
    if (time >= successor.health.lastRead + PING_AFTER_MS) successor.ping();
  }
}
