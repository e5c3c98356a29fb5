// When to probe a standby session, and when to dial an address (wire/PROTOCOL.md, section 15, "Fleets"). There is one
// schedule: an address that may lead to a needed leader is dialed after its backoff, and any other waits for its turn.
// In a fleet, every pause grows with the spread, so that the load on the nodes does not.

import { MAX_BACKOFF_MS, MIN_BACKOFF_MS } from "./hosts";
import type { Host, Target } from "./hosts";
import { isIP } from "./node";
import type { Session } from "./session";
import type { Sessions } from "./sessions";
import { jitter, now } from "./time";

/** How long after its start an acquire or a watch is still expected to be answered promptly. */
export const RECENT_CALL_MS = 1000;
/** How long the address of a silent node is left alone, because the node may just be slow. */
const SPARE_MS = 400;
/** How long followers may name a leader that has not announced itself. */
const ANNOUNCE_MS = 1000;
/** How long a fleet that has lost all sessions takes no turns, because its leases come first. */
const RETURN_MS = 10_000;
/** For a node that gave no session, and for the addresses of a host name. */
const RECHECK_MS = 30_000;

export const covers = (sessions: Session[], { route }: Target): boolean => sessions.some(({ routes }) => routes.has(route));

/** The time during which calls need a leader. */
export interface Search {
  readonly start: number;
  readonly stop: AbortController;
  /** Until then it only listens for an announcement. */
  listenUntil: number;
}

export class Schedule {
  search?: Search;
  #changes = 0;
  /** The leader that the latest redirects have named. */
  #named?: { host: Host; since: number; at: number };

  constructor(private readonly sessions: Sessions, private readonly targets: () => Target[]) {}

  startSearch(): Search {
    const { spreadMs } = this.sessions;
    for (const target of this.targets()) {
      delete target.outcome;
      if (target.turn <= now() || covers(this.sessions.live, target)) this.drawTurn(target); // a session gets time to bring news
    }
    this.#named = undefined;
    this.search = { start: now(), stop: new AbortController(), listenUntil: now() + 1.5 * spreadMs + jitter(spreadMs) };
    return this.search;
  }

  endSearch(): void {
    const { search } = this;
    this.search = undefined;
    search?.stop.abort();
  }

  drawTurn(target: Target): void {
    const start = Math.max(now(), this.sessions.returnAt + RETURN_MS);
    target.turn = start + jitter(target.declined ? RECHECK_MS : 2000 + 10 * this.sessions.spreadMs);
  }

  /** Records the leader that a follower names, and returns whether it is a new one. */
  noteLeader(host: Host | undefined): boolean {
    const same = this.#named?.host === host ? this.#named : undefined;
    this.#named = host && { host, since: same?.since ?? now(), at: now() };
    return !same;
  }

  /** Starts the probes and handshakes that are due, and returns when to look again. */
  advance(dial: (target: Target) => void): number {
    const { search, sessions: { standbys, spreadMs, returnAt, changes } } = this;
    const time = now();
    const targets = this.targets();
    // The rest of the fleet may be going through the same change, and its handshakes are more urgent.
    if (changes !== this.#changes) targets.filter(({ declined }) => !declined).forEach((target) => this.drawTurn(target));
    this.#changes = changes;
    if (search && time < search.listenUntil && standbys.length > 0) return search.listenUntil;
    let next = search ? time + MAX_BACKOFF_MS : Infinity;
    const isDue = (due: number) => {
      if (due > time) next = Math.min(next, due);
      return due <= time;
    };
    for (const session of standbys) {
      if (search && isDue(session.probedAt < search.start ? session.heardAt + MIN_BACKOFF_MS : session.probedAt + this.#probePause)) session.ping();
    }
    // The turns divide a returning fleet among the nodes.
    targets.sort((a, b) => Math.max(a.retryAt, returnAt) - Math.max(b.retryAt, returnAt) || (spreadMs && a.turn - b.turn));
    for (const target of targets) {
      // In a fleet, all but the named leader wait for the handshake in progress.
      const waits = spreadMs > 0 && target.turn > -Infinity && target !== this.#named?.host.targets[0];
      const busy = waits ? targets.filter(({ dialing }) => dialing) : [];
      const due = Math.max(this.#dialAt(target), returnAt, ...busy.map(({ dialedAt }) => dialedAt + 10 * spreadMs));
      if (!target.dialing && isDue(due)) dial(target);
    }
    return next;
  }

  get #probePause(): number {
    return MAX_BACKOFF_MS + 2 * this.sessions.spreadMs;
  }

  #dialAt(target: Target): number {
    const { host, turn } = target;
    if (this.search) return Math.max(target.retryAt, Math.min(turn, this.#sparedUntil(target, this.search)));
    // A lookup or a TCP connect keeps the process alive while it lasts, so they do not overlap.
    if (!this.sessions.subscribed || !host.endpoint || this.targets().some(({ dialing }) => dialing)) return Infinity;
    if (!covers(this.sessions.live, target)) return turn;
    return isIP(host.address.host) ? Infinity : Math.max(turn, host.lookedUpAt + RECHECK_MS);
  }

  /** Returns until when a search expects nothing of the target that the open sessions will not bring. */
  #sparedUntil(target: Target, { start }: Search): number {
    const { live, standbys, spreadMs } = this.sessions;
    const named = this.#named;
    // In a fleet, a client with a session waits for news on it, and then for the leader that is named.
    const waits = spreadMs > 0 && live.length > 0 && target.host !== named?.host;
    // A sole endpoint may be a load balancer, and the only way to another leader.
    if (!this.targets().some((other) => other.host.endpoint && other !== target)) return 0;
    if (waits && named?.host.targets[0]?.answered && named.host.targets[0].overloaded) return Infinity;
    if (covers(standbys, target) && !this.#lacksRoute()) return Infinity;
    const since = live.find(({ routes, suspect }) => suspect && routes.has(target.route))?.silentSince;
    if (since !== undefined) return since + this.sessions.withinSlack(SPARE_MS + 4 * spreadMs);
    return waits ? (named?.since ?? start) + this.sessions.withinSlack(this.#probePause) : 0; // that node may be cut off
  }

  /** Reports whether the named leader is out of reach. The endpoints may then be load balancers that also lead to it. */
  #lacksRoute(): boolean {
    const named = this.#named;
    return named !== undefined && named.at - named.since >= ANNOUNCE_MS + 2 * this.sessions.spreadMs &&
      named.host.targets.every((target) => !target.answered || covers(this.sessions.standbys, target));
  }
}
