// Clean-up after the attempts of an acquire whose outcome is unknown. It is best effort: the guarantee is the lease.

import { TRANSPORT_TIMEOUT_MS } from "./call";
import type { Exchange } from "./exchange";
import { coveringLease } from "./input";
import type { LockSettings } from "./input";
import { find } from "./requests";
import type { Runtime } from "./runtime";
import { unusedResult } from "./scheduled";
import { supersedes } from "./term";
import type { Term } from "./term";
import { aborted, confirmed, now, sleep, until } from "./time";
import type { Signals } from "./time";
import { MAX_SHORT_MS } from "./wire";

/** Allows for a request to reach the leader and be committed before its effect is queried. */
const CONFIRM_DELAY_MS = 100;
/** The time between queries while the call still waits. */
const HOLDER_POLL_INTERVAL_MS = 1000;
/** The pauses between the queries after the call has ended. */
const FINAL_PAUSES_MS = [50, 200, 1000, 3000];
/** With a long wait or lease, the queries then go on at this interval, until LATE_GRANT_MS after the wait. */
const ORPHAN_POLL_INTERVAL_MS = 15_000;
const LATE_GRANT_MS = 60_000;

/** The indeterminate attempts of one acquire. */
export class Orphans {
  readonly #owners: bigint[] = [];
  /** Those that may still be granted, and the leaders that received them. */
  readonly #queued = new Map<bigint, Term>();
  #polling = false;
  /** The leader has removed all of them from its queue by this time. */
  #waitEnd = 0;
  readonly #callEnded = new AbortController();

  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly settings: LockSettings,
  ) {}

  add({ owner, session }: Exchange, waitEnd: number): void {
    this.#waitEnd = Math.max(this.#waitEnd, waitEnd + CONFIRM_DELAY_MS);
    this.#owners.push(owner);
    this.#queued.set(owner, session.term);
    if (!this.#polling) void this.#poll();
  }

  /** Reports that the caller no longer waits. A few more queries follow. */
  finish(): void {
    this.#callEnded.abort();
    void this.#followUp();
  }

  /** Resolves to whether the leader confirms in time that no attempt holds the key or can still get it. */
  async confirmNone(deadline: number, signals: Signals): Promise<boolean> {
    let queryAt = this.#waitEnd; // an earlier answer would not rule out a later grant
    while (queryAt < deadline && !aborted(signals)) {
      await until(undefined, queryAt, signals);
      const clean = await confirmed(this.#sweep(deadline, signals), deadline, signals);
      if (clean) return true;
      queryAt = now() + CONFIRM_DELAY_MS;
    }
    return false;
  }

  /** Releases the grants of all attempts, and resolves to true if there were none. It never rejects. */
  async #sweep(deadline: number, signals: Signals = []): Promise<boolean> {
    const { releaser, connector } = this.runtime;
    let clean = true;
    try {
      for (const owner of this.#owners) {
        const { grant, asked } = await find(connector, this.key, owner, deadline, signals);
        if (grant) {
          clean = false;
          await releaser.discard({ ...grant, result: unusedResult(this.settings) });
          continue;
        }

        // A leader's queue ends with its term, so the answer of a later leader is final.
        const sentTo = this.#queued.get(owner);
        const queueEnded = sentTo !== undefined && asked.every((term) => supersedes(term, sentTo));
        if (queueEnded) this.#queued.delete(owner);
      }
    } catch {
      return false;
    }
    return clean;
  }

  /** An earlier attempt may still be ahead in the queue, and its grant would block the call for a whole lease. */
  async #poll(): Promise<void> {
    const waiting = [this.runtime.connector.closed, this.#callEnded.signal];
    this.#polling = true;
    while (!aborted(waiting) && this.#queued.size > 0) {
      const clean = await this.#sweep(now() + TRANSPORT_TIMEOUT_MS, waiting);
      if (this.#queued.size > 0) await sleep(clean ? HOLDER_POLL_INTERVAL_MS : CONFIRM_DELAY_MS, waiting);
    }
    this.#polling = false;
  }

  async #followUp(): Promise<void> {
    const { closed } = this.runtime.connector;
    const { waitMs } = this.settings;
    const leaseMs = coveringLease(this.settings);
    const expiry = Math.max(this.#waitEnd, now()) + leaseMs + TRANSPORT_TIMEOUT_MS;

    // An attempt may have been granted together with the last one, and the caller may close the client at once.
    const first = this.#sweep(expiry);
    this.runtime.cleanUp(first);
    await first;

    for (const pause of FINAL_PAUSES_MS) {
      await sleep(pause, [closed]);
      await this.#sweep(expiry);
    }

    const long = Math.max(waitMs, leaseMs) > MAX_SHORT_MS;
    while (long && now() < this.#waitEnd + LATE_GRANT_MS && !closed.aborted) {
      await sleep(ORPHAN_POLL_INTERVAL_MS, [closed]);
      await this.#sweep(expiry);
    }
  }
}
