import type { Address } from "./address";
import type { Term } from "./term";
import { now } from "./time";
import type { Reply, Request } from "./wire";

/** Builds a request immediately before it is written, or returns nothing if it must no longer be sent. */
export type Build = (time: number) => Request | undefined;

/** A reply, or its absence: "unsent" was definitely not executed, and "unknown" may have been. */
export type Outcome = Reply | { op: "unsent" } | { op: "unknown"; cause: Error };

/** What the sender of a request needs of the Session that carries it. */
interface ExchangeSession {
  readonly route: { readonly address: Address };
  readonly generation: number;
  readonly term: Term;
  readonly error?: Error;
  refusalCode?: number;
  cancel(exchange: Exchange): void;
  close(cause: Error): void;
}

/** One request on one session. */
export class Exchange {
  /** Set when the request is written. From then on it may have been sent. */
  request?: Request;
  /** Whether no caller expects a prompt reply, so that it causes no ping. */
  toleratesDelay = false;
  sentAt = 0;
  outcome?: Outcome;
  settledAt = 0;
  readonly settled: Promise<Outcome>;
  #resolve?: (outcome: Outcome) => void;

  /** An owner of 0 is replaced by a fresh one when the request is written. */
  constructor(readonly session: ExchangeSession, readonly build: Build, public owner: bigint) {
    this.settled = new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  /** The outcome, if it came from the node. */
  get reply(): Reply | undefined {
    const { outcome } = this;
    return outcome?.op === "unsent" || outcome?.op === "unknown" ? undefined : outcome;
  }

  settle(outcome: Outcome): void {
    this.outcome = outcome;
    this.settledAt = now();
    this.#resolve?.(outcome);
  }
}
