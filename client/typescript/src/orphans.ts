// Clean-up after the attempts of an acquire whose outcome is unknown. It is best effort: the guarantee is the lease.

import type { Exchange } from "./exchange";
import type { LockSettings } from "./input";
import { find, TRANSPORT_TIMEOUT_MS } from "./requests";
import type { Runtime } from "./runtime";
import { supersedes } from "./term";
import type { Term } from "./term";
import { aborted, confirmed, now, sleep, until } from "./time";
import type { Signals } from "./time";
import { MAX_SHORT_MS } from "./wire";

/** Allows for a request to reach the leader and be committed before its effect is queried. */
const CONFIRM_DELAY_MS = 100;
const FINAL_PAUSES_MS = [50, 200, 1000, 3000];
const ORPHAN_POLL_INTERVAL_MS = 15_000;

/** The indeterminate attempts of one acquire. */
export class Orphans {
  readonly #owners: bigint[] = [];
  /** Those that may still be granted, and the leaders that received them. */
  readonly #queued = new Map<bigint, Term>();
  #polling = false;
  /** The leader has removed all of them from its queue by this time. */
  #waitEnd = 0;
  readonly #callEnded = new AbortController();

  constructor(private readonly runtime: Runtime, private readonly key: string, private readonly settings: LockSettings) {}

  get count(): number {
    return this.#owners.length;
  }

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
    for (let next = this.#waitEnd; next < deadline && !aborted(signals); next = now() + CONFIRM_DELAY_MS) {
      await until(undefined, next, signals);
      if (await confirmed(this.#sweep(deadline, signals), deadline, signals)) return true;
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
        const leader = this.#queued.get(owner); // its queue ends with its term
        if (!grant && leader && asked.every((term) => supersedes(term, leader))) this.#queued.delete(owner);
        if (!grant) continue;
        clean = false;
        await releaser.discard(grant);
      }
    } catch {
      return false;
    }
    return clean;
  }

  async #poll(): Promise<void> {
    const waiting = [this.runtime.connector.closed, this.#callEnded.signal];
    // An earlier attempt may still be ahead in the queue, and would block the call for a whole lease.
    this.#polling = true;
    while (!aborted(waiting) && this.#queued.size > 0) {
      const clean = await this.#sweep(now() + TRANSPORT_TIMEOUT_MS, waiting);
      if (this.#queued.size > 0) await sleep(clean ? 1000 : CONFIRM_DELAY_MS, waiting);
    }
    this.#polling = false;
  }

  async #followUp(): Promise<void> {
    const { closed } = this.runtime.connector;
    const { waitMs, leaseMs } = this.settings;
    const expiry = Math.max(this.#waitEnd, now()) + leaseMs + TRANSPORT_TIMEOUT_MS;
    // An attempt may have been granted together with the last one, and the caller may close the client at once.
    const first = this.#sweep(expiry);
    this.runtime.cleanUp(first);
    await first;
    for (const pause of FINAL_PAUSES_MS) {
      await sleep(pause, [closed]);
      await this.#sweep(expiry);
    }
    while (Math.max(waitMs, leaseMs) > MAX_SHORT_MS && now() < this.#waitEnd + 60_000 && !closed.aborted) {
      await sleep(ORPHAN_POLL_INTERVAL_MS, [closed]);
      await this.#sweep(expiry);
    }
  }
}
