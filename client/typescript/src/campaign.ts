// A candidate in a leader election. This is the rule campaign in wire/PROTOCOL.md.

import { BusyError, ClosedError, messageOf, quote, RefusedError, UnavailableError } from "./errors";
import type { HeldLock } from "./lock";
import type { Runtime } from "./runtime";
import { aborted, jitter, now, sleep } from "./time";
import type { Signals } from "./time";

const CAMPAIGN_PAUSE_MS = 200;
const OUTAGE_POLL_MS = 1000;
const OUTAGE_WARNING_AFTER_MS = 3000;
const OUTAGE_WARNING_EVERY_MS = 60_000;

export class Campaign {
  /** The message of the latest failed acquire, so that the same warning is not repeated. */
  #lastFailure = "";
  /** When to warn next, while all attempts are answered Busy. */
  #busyWarningAt: number | undefined;

  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly acquire: () => Promise<HeldLock>,
  ) {}

  /** Calls `lead` whenever it gets the key, until that ends without a loss. `lead` must release the lock. */
  async run<T>(signals: Signals, lead: (lock: HeldLock) => Promise<T>): Promise<T> {
    const { runtime } = this;
    for (;;) {
      const lock = await this.#awaitKey();
      try {
        if (lock) return await lead(lock);
      } catch (error) {
        // A LockLostError of another lock, which lead has let through, is a failure like any other.
        if (!lock?.lost) throw error;
        if (!aborted(signals)) runtime.observer.warn(`campaigning again: ${messageOf(error)}`);
      }

      await runtime.keepAlive(sleep(jitter(CAMPAIGN_PAUSE_MS), signals));
      aborted(signals)?.throwIfAborted();
    }
  }

  /** Makes one acquire. It resolves to nothing after a failure that need not recur. */
  async #awaitKey(): Promise<HeldLock | undefined> {
    const waiting = new AbortController();
    void this.#warnOfOutages([waiting.signal]);

    try {
      const lock = await this.acquire();
      this.#busyWarningAt = undefined;
      return lock;
    } catch (error) {
      if (error instanceof RefusedError || error instanceof ClosedError) throw error;
      // A wrong address or certificate would otherwise keep the leader's work from running, in silence.
      if (error instanceof UnavailableError && error.message !== this.#lastFailure) {
        this.runtime.observer.warn(`still campaigning: ${error.message}`);
      }
      this.#lastFailure = messageOf(error);
      this.#warnOfLastingBusy(error);
      return undefined;
    } finally {
      waiting.abort();
    }
  }

  #warnOfLastingBusy(error: unknown): void {
    if (!(error instanceof BusyError)) {
      this.#busyWarningAt = undefined;
      return;
    }

    this.#busyWarningAt ??= now() + OUTAGE_WARNING_AFTER_MS;
    if (now() >= this.#busyWarningAt) {
      this.#busyWarningAt = now() + OUTAGE_WARNING_EVERY_MS;
      this.runtime.observer.warn(`still campaigning: ${error.message}`);
    }
  }

  /** Warns while the cluster has no reachable leader, which the acquire would report only after minutes. */
  async #warnOfOutages(signals: Signals): Promise<void> {
    const { connector, observer } = this.runtime;
    for (;;) {
      await sleep(OUTAGE_POLL_MS, signals);
      if (aborted(signals)) return;

      try {
        await connector.awaitLeader(now() + OUTAGE_WARNING_AFTER_MS, signals);
      } catch (error) {
        if (!aborted(signals)) observer.warn(`still campaigning for ${quote(this.key)}: ${messageOf(error)}`);
        await sleep(OUTAGE_WARNING_EVERY_MS, signals);
      }
    }
  }
}
