// One name that the client dials: its IP addresses, and what each of those has answered.

import type { Address } from "./address";
import type { Identity } from "./identity";
import { dns, isIP } from "./node";
import { now, until } from "./time";

const MAX_IPS = 32;
/** How long a dial waits for a lookup before it uses the last known addresses. */
const DNS_FALLBACK_DELAY_MS = 300;
/** How much longer a lookup gets if such an address presents another cluster ID. */
const DNS_VERDICT_DELAY_MS = 2000;

/** The pending lookup of Host.resolveInTurn, for all clients of the process. It never rejects. */
let currentTurn: Promise<void> | undefined;

/** The result of a handshake or a probe. */
export interface Attempt {
  peer?: Identity;
  error?: unknown;
}

/** An endpoint, an address from a redirect, or a member. */
export class Host {
  /** The identity of the node that last redirected here, or listed it as a member. */
  referrer?: Identity;
  /** The last known addresses. */
  ips: string[];
  /**
   * Has the last known addresses instead, once DNS has said that the name does not exist. They may have been reused, so
   * it is no endpoint and has no referrer: only the accepted cluster is trusted there. It is never looked up.
   */
  former?: Host;
  /** The latest ones in this search, by the index of the IP address. */
  attempts: Attempt[] = [];
  /** Set while DNS has yet to answer. */
  lookup?: Promise<void>;
  /** Whether the latest lookup has taken more than DNS_FALLBACK_DELAY_MS. */
  slow = false;
  /** How long the latest attempt to connect has taken, with its lookup. */
  dialMs = 0;

  #lookupBegan = 0;
  /** The latest new cluster ID here that DNS has had its time to contradict. */
  #uncontradicted?: string;

  constructor(
    readonly address: Address,
    readonly endpoint: boolean,
    private readonly onNotFound?: (former: Host) => void,
  ) {
    this.ips = isIP(address.host) ? [address.host] : [];
  }

  /** The IP addresses as the Finder takes them. */
  get ipsWithPort(): string[] {
    return this.ips.map((ip) => `${ip}:${this.address.port}`);
  }

  /** Looks up the IP addresses. If DNS fails or is slow, the last known ones are kept (rule last-known-addresses). */
  async resolve(): Promise<void> {
    if (isIP(this.address.host)) return;

    if (!this.lookup) {
      this.slow = false;
      this.#lookupBegan = now();
      this.lookup = this.#lookUp().finally(() => {
        this.lookup = undefined;
      });
    }

    const { lookup } = this;
    await until(lookup, now() + DNS_FALLBACK_DELAY_MS);
    if (this.lookup === lookup) this.slow = true;
    // With no address to fall back on, wait for the answer or its error.
    if (this.ips.length === 0) await lookup;
  }

  /** Gives DNS more time, and reports whether the name has lost an address at which another cluster has answered. */
  async contradicts(ip: string, clusterId: string): Promise<boolean> {
    // The search may have ended during an earlier wait. If each waited again, no call with a short wait would succeed.
    if (clusterId === this.#uncontradicted) return false;

    const mayHaveSkippedLookup = this.slow && !this.lookup;
    if (mayHaveSkippedLookup) await this.resolve().catch(() => undefined);
    if (this.lookup) await until(this.lookup, this.#lookupBegan + DNS_FALLBACK_DELAY_MS + DNS_VERDICT_DELAY_MS);
    if (!this.ips.includes(ip)) return true;

    this.#uncontradicted = clusterId;
    return false;
  }

  /**
   * Looks up a member's name, which DNS may never answer from here. Node runs only two lookups at a time and cannot
   * cancel one, so the members take turns, and leave the other to the endpoints and to the application.
   */
  async resolveInTurn(searchEnded?: AbortSignal): Promise<void> {
    // A name that has last known addresses goes without a lookup rather than wait for its turn.
    while (currentTurn && this.ips.length === 0) await currentTurn;
    if (currentTurn || searchEnded?.aborted) return;

    const resolved = this.resolve();
    currentTurn = this.lookup?.catch(() => undefined).finally(() => {
      currentTurn = undefined;
    });
    await resolved;
  }

  async #lookUp(): Promise<void> {
    try {
      const results = await dns.lookup(this.address.host, { all: true });
      const distinct = new Set(results.map(({ address }) => address));
      this.ips = [...distinct].sort().slice(0, MAX_IPS);
    } catch (error) {
      // A timeout and SERVFAIL have the code EAI_AGAIN.
      if ((error as { code?: string }).code === "ENOTFOUND") this.#notFound();
      throw error;
    }
  }

  #notFound(): void {
    if (this.ips.length > 0) {
      this.former = new Host(this.address, false);
      this.former.ips = this.ips;
      this.ips = [];
    }
    if (this.former) this.onNotFound?.(this.former);
  }
}
