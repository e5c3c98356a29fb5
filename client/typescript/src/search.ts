// When to probe a standby session, and when to dial an address (wire/PROTOCOL.md, section 15, "Fleets"). A lone client
// tries all addresses at once. In a fleet, every pause grows with the spread, so that the load on the nodes does not.

import { MAX_BACKOFF_MS, MIN_BACKOFF_MS } from "./hosts";
import type { Host, Target } from "./hosts";
import { DEAD_MS } from "./session";
import type { Session } from "./session";
import type { Sessions } from "./sessions";
import { jitter, now } from "./time";

/** How long after its start an acquire or a watch is still expected to be answered promptly. */
export const RECENT_CALL_MS = 1000;
/** How long the address of a silent node is left alone, because the node may just be slow. */
const SPARE_MS = 400;
/** How long followers may name a leader that has not announced itself. */
const ANNOUNCE_MS = 1000;

export const refillPause = (spreadMs: number): number => 2000 + 12 * spreadMs;

export const covers = (sessions: Session[], { route }: Target): boolean => sessions.some(({ routes }) => routes.has(route));

/** The schedule of one search for the leader. */
export class Search {
  readonly start = now();
  readonly stop = new AbortController();
  /** Until then it only listens for an announcement. */
  listenUntil: number;
  #nextDial = 0;
  /** The leader that the latest redirects have named. */
  #named?: { host: Host; since: number; at: number };

  constructor(private readonly sessions: Sessions, private readonly targets: () => Target[]) {
    this.listenUntil = this.start + 1.5 * sessions.spreadMs + jitter(sessions.spreadMs);
  }

  /** Records the leader that a follower names, and returns whether it is a new one. */
  noteLeader(host: Host | undefined): boolean {
    const same = this.#named?.host === host ? this.#named : undefined;
    this.#named = host && { host, since: same?.since ?? now(), at: now() };
    if (host && !same) this.#nextDial = 0;
    return !same;
  }

  /** Starts the probes and handshakes that are due, and returns when to look again. */
  advance(dial: (target: Target) => void): number {
    const time = now();
    const { standbys, spreadMs, returnAt } = this.sessions;
    if (time < this.listenUntil && standbys.length > 0) return this.listenUntil;
    let next = time + MAX_BACKOFF_MS;
    const isDue = (due: number) => {
      if (due > time) next = Math.min(next, due);
      return due <= time;
    };
    for (const session of standbys) {
      if (isDue(session.probedAt < this.start ? session.heardAt + MIN_BACKOFF_MS : session.probedAt + this.#probePause)) session.ping();
    }
    for (const target of this.#candidates().sort((a, b) => a.retryAt - b.retryAt)) {
      if (target.dialing || !isDue(Math.max(target.retryAt, this.#sparedUntil(target), this.#nextDial, returnAt))) continue;
      this.#nextDial = time + 10 * spreadMs; // or until this handshake ends
      dial(target);
    }
    return next;
  }

  dialEnded(): void {
    this.#nextDial = 0;
  }

  get #probePause(): number {
    return MAX_BACKOFF_MS + 2 * this.sessions.spreadMs;
  }

  /** In a fleet, a handshake with another follower would only take time from the leader that one of them names. */
  #candidates(): Target[] {
    const named = this.#named;
    const leader = named?.host.targets[0];
    if (!named || !leader || this.sessions.spreadMs === 0 || covers(this.sessions.standbys, leader)) return this.targets();
    const recent = now() - named.at < 3 * this.#probePause;
    // The trust ends in time, because its address may be a broken route.
    const trusted = leader.answered && leader.accepts && now() - named.since < 15 * this.sessions.spreadMs;
    return recent && (leader.dialedAt < named.since || trusted) ? [leader] : this.targets();
  }

  /**
   * Returns until when an open session makes dialing pointless. A sole endpoint is not spared, because it may be a load
   * balancer and the only way to another leader.
   */
  #sparedUntil(target: Target): number {
    const { live, standbys, spreadMs } = this.sessions;
    if (!this.targets().some((other) => other.host.endpoint && other !== target)) return 0;
    if (covers(standbys, target) && !this.#lacksRoute()) {
      return Math.max(this.start, target.dialedAt) + DEAD_MS + refillPause(spreadMs); // by then it may lead to another node
    }
    // In a fleet, a silent leader spares every address but that of a successor.
    const all = spreadMs > 0 && target.host !== this.#named?.host;
    const since = live.find(({ routes, suspect, promoted }) => suspect && (routes.has(target.route) || (all && promoted)))?.silentSince;
    return since === undefined ? 0 : since + (spreadMs > 0 ? this.sessions.withinSlack(SPARE_MS + 4 * spreadMs) : SPARE_MS);
  }

  /** Reports whether the named leader is out of reach. The endpoints may then be load balancers that also lead to it. */
  #lacksRoute(): boolean {
    const named = this.#named;
    return named !== undefined && named.at - named.since >= ANNOUNCE_MS + 2 * this.sessions.spreadMs &&
      named.host.targets.every((target) => !target.answered || covers(this.sessions.standbys, target));
  }
}
