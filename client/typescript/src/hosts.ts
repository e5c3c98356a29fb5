// The addresses that discovery dials, and what it knows about each.

import type { Address } from "./config";
import type { Expectation, Identity } from "./identity";
import { dns, isIP } from "./node";
import { backoff, now, until } from "./time";

export const MAX_ADDRESSES = 32;
export const MIN_BACKOFF_MS = 20;
export const MAX_BACKOFF_MS = 400;
const DNS_FALLBACK_MS = 300;

/** An endpoint, or an address from a redirect. */
export class Host {
  /** What the latest redirect to it implies. */
  referral: Omit<Expectation, "name"> = {};
  ips: string[];
  /** One for each IP address. */
  targets: Target[] = [new Target(this)];
  lookedUpAt = -Infinity;

  constructor(readonly address: Address, readonly endpoint: boolean) {
    this.ips = isIP(address.host) ? [address.host] : [];
  }

  /** Looks up the IP addresses. If DNS fails or is slow, the previous ones are kept. */
  async resolve(): Promise<void> {
    this.lookedUpAt = now();
    if (isIP(this.address.host)) return;
    const found = dns.lookup(this.address.host, { all: true }).then((results) => {
      this.ips = [...new Set(results.map(({ address }) => address))].sort().slice(0, MAX_ADDRESSES);
      this.targets = this.ips.map((_, i) => this.targets[i] ?? new Target(this));
    });
    await (this.ips.length > 0 ? until(found, now() + DNS_FALLBACK_MS) : found);
  }
}

/** One IP address of a host. */
export class Target {
  dialing = false;
  /** Whether a node has ever answered a handshake here. */
  answered = false;
  /** Whether the latest handshake was a slow failure. */
  overloaded = false;
  /** Whether the latest handshake showed that it gives no standby session. */
  declined = false;
  dialedAt = -Infinity;
  retryAt = 0;
  /** When it is dialed although that is not urgent. -Infinity means at once, even in a fleet. */
  turn = 0;
  /** Of the latest handshake or probe in this search. */
  outcome?: { peer?: Identity; error?: unknown };
  #failures = 0;
  #failedAt = -Infinity;

  constructor(readonly host: Host) {}

  get ip(): string | undefined {
    return this.host.ips[this.host.targets.indexOf(this)];
  }

  /** See Session.routes. */
  get route(): string {
    return `${this.ip}:${this.host.address.port}`;
  }

  /** Delays the next handshake after a failure or a redirect. */
  backOff(maxMs = 100): void {
    const time = now();
    if (time - this.#failedAt > 2000) this.#failures = 0;
    this.#failedAt = time;
    this.retryAt = time + backoff(this.#failures++, maxMs);
  }

  shortenBackoff(): void {
    this.retryAt = Math.min(this.retryAt, this.#failedAt + MIN_BACKOFF_MS);
  }
}
