// The warnings about a job that runs on after its lock was lost. Its key stays taken until it ends, which an operator
// could not tell from a healthy holder. This is the rule warn-after-loss in wire/PROTOCOL.md.

import { quote } from "./errors";
import type { Observer } from "./observer";
import { now } from "./time";

const MAX_INTERVAL_MS = 300_000;

/** Is created at the loss. It is due after one lease, and then at doubling intervals. */
export class StillRenewedWarning {
  readonly #lostAt = now();
  #intervalMs: number;
  #dueAt: number;

  constructor(private readonly key: string, leaseMs: number) {
    this.#intervalMs = leaseMs;
    this.#dueAt = this.#lostAt + leaseMs;
  }

  warnIfDue(observer: Observer): void {
    const time = now();
    if (time < this.#dueAt) return;
    this.#intervalMs = Math.min(2 * this.#intervalMs, MAX_INTERVAL_MS);
    this.#dueAt = time + this.#intervalMs;

    const seconds = Math.round((time - this.#lostAt) / 1000);
    observer.warn(`the lock on ${quote(this.key)} was lost ${seconds} s ago, but is still renewed `
      + "because the code under it has not returned. Make that code return when lock.signal aborts, "
      + "or stop this process. After `holdfast break`, the next holder would run beside that code");
  }
}
