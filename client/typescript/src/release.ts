// The release of a lock, which goes on in the background if it gets no reply (rule background-release).

import type { Connector } from "./connector";
import { IndeterminateError, NotHeldError, quote, UnavailableError } from "./errors";
import { release } from "./requests";
import type { GrantRef } from "./requests";
import { sleep } from "./time";

const MAX_RELEASES = 65_536;
/** So that the releases after an outage do not crowd out renewals. */
const BATCH_SIZE = 64;
/** After all nodes have refused the client. */
const REFUSED_PAUSE_MS = 1000;

const isUnanswered = (error: unknown) => error instanceof UnavailableError || error instanceof IndeterminateError;

export class Releaser {
  /** The grants whose release is unanswered, each with the end of its delay. */
  readonly #grants = new Map<GrantRef, number>();
  /** Set while releases go on in the background. It resolves when none is left, or the connector is closed. */
  retrying?: Promise<void>;

  constructor(private readonly connector: Connector) {}

  /** Releases a grant. Without a reply in 5 s, it rejects, and goes on until there is one or the client is closed. */
  async release(grant: GrantRef, holdUntil = 0): Promise<void> {
    try {
      await release(this.connector, grant, holdUntil);
    } catch (error) {
      if (isUnanswered(error)) this.#add(grant, holdUntil);
      throw error;
    }
  }

  /** Releases a grant that no caller has used, and resolves to whether it has certainly ended. It never rejects. */
  discard(grant: GrantRef): Promise<boolean> {
    return this.release(grant).then(() => true, (error) => error instanceof NotHeldError);
  }

  #add(grant: GrantRef, holdUntil: number): void {
    if (this.#grants.size >= MAX_RELEASES) {
      const { observer } = this.connector.config;
      observer.warn(`too many releases are unanswered; ${quote(grant.key)} will expire with its lease`);
      return;
    }

    this.#grants.set(grant, holdUntil);
    this.retrying ??= this.#retryAll();
  }

  async #retryAll(): Promise<void> {
    const { closed } = this.connector;
    do {
      // A wait without a deadline lets the process exit.
      const leader = await this.connector.awaitLeader(Infinity, []).catch(() => undefined);
      if (leader) await this.#retryBatch();
      else await sleep(REFUSED_PAUSE_MS, [closed]);
    } while (this.#grants.size > 0 && !closed.aborted);
    this.retrying = undefined;
  }

  async #retryBatch(): Promise<void> {
    const batch: Promise<void>[] = [];
    for (const [grant, holdUntil] of this.#grants) {
      batch.push(this.#retry(grant, holdUntil));
      if (batch.length === BATCH_SIZE) break;
    }
    await Promise.all(batch);
  }

  async #retry(grant: GrantRef, holdUntil: number): Promise<void> {
    const unanswered = await release(this.connector, grant, holdUntil).then(() => false, isUnanswered);
    if (!unanswered) this.#grants.delete(grant);
  }
}
