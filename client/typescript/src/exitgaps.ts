// Lets the process exit while the client looks for a leader in the background.
//
// A DNS lookup or a TCP connect keeps a Node process alive, and neither can be unreferenced. So a search for which no
// caller waits, an unattended one, runs in rounds. Between them is a gap in which nothing is in flight.

import type { Finder } from "./discovery/finder";
import type { Host } from "./host";
import type { Hosts } from "./hosts";
import { now } from "./time";

const GAP_MS = 100;
/** Attempts that take longer than this could overlap without end, in spite of their backoff. */
const SLOW_DIAL_MS = 100;

/** What the next plan must leave out, so that a gap comes about. */
export interface Restrictions {
  /** If set, nothing may start before then. It is Infinity until the current round has ended. */
  pauseUntil?: number;
  /** Whether a name whose latest lookup was slow is dialed without another lookup. */
  skipSlowLookups: boolean;
  /** The names of the members that must not be dialed. */
  postponed: string[];
}

export class ExitGaps {
  #nextRoundAt = Infinity;

  constructor(private readonly finder: Finder, private readonly hosts: Hosts) {}

  /** Must be called before each plan. */
  restrict(unattended: boolean): Restrictions {
    const inBackground = unattended || !this.finder.searching; // no caller waits for a refill either
    const awaitsSlowLookup = inBackground && this.hosts.all.some(({ lookup, slow }) => lookup && slow);
    const awaitsMember = unattended && this.finder.addresses.some(({ member, dialing }) => member && dialing);

    // A slow lookup cannot be cancelled, and a member may be unreachable. Waiting for the end of such a round could
    // outlast a lease, so the client keeps dialing. It repeats no slow attempt, or they would overlap and leave no gap.
    const stalled = awaitsSlowLookup || awaitsMember;
    const restrictions = { skipSlowLookups: stalled, postponed: awaitsMember ? this.#slowMembers() : [] };

    if (unattended && !stalled) {
      this.#nextRoundAt = this.#roundInFlight() ? Infinity : Math.min(this.#nextRoundAt, now() + GAP_MS);
      if (now() < this.#nextRoundAt) return { ...restrictions, pauseUntil: this.#nextRoundAt };
    }
    this.#nextRoundAt = Infinity;
    return restrictions;
  }

  #roundInFlight(): boolean {
    return this.finder.addresses.some(({ name, dialing }) => dialing || this.hosts.get({ name })?.lookup);
  }

  #slowMembers(): string[] {
    return this.finder.addresses
      .filter((address) => address.member && (this.hosts.get(address) as Host).dialMs > SLOW_DIAL_MS)
      .map(({ name }) => name);
  }
}
