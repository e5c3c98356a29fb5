// Decides how the client finds the leader: a state machine without I/O, timers or a clock. The connector reports events
// to a Finder, and after each one carries out its plan. A Finder affects only how soon the leader is found and at what
// cost, never which node is trusted. wire/PROTOCOL.md explains the rules: search, backoff, spare, balancer, members,
// last-known-addresses, listen and refill. All official clients have this state machine, with the same names.
//
// Invariant: the size of the fleet delays only members, and work for which no caller is in a hurry.

import { AddressBook, INTERVAL_MS, serves, standsBy } from "./addresses";
import type { Address, Session, Target } from "./addresses";

// The backoff of an address doubles from the first value to the second. An election takes well under a second, but
// several may follow one another, so it rises to INTERVAL_MS only after ELECTION_TIME_MS.
const FIRST_BACKOFF_MS = 20;
const ELECTION_BACKOFF_MS = 100;
const ELECTION_TIME_MS = 2000;
// Outside a search, the pause between refills doubles from one to the other.
const FIRST_REFILL_MS = 2000;
const LAST_REFILL_MS = 60_000;
/**
 * How long a search relies on the endpoints alone, besides two spreads. By then an ordinary election has ended and its
 * winner has announced itself, so such a leader change costs no connections to the other voters.
 */
const MEMBER_DELAY_MS = 1000;
/**
 * How long a former address waits instead, unless its node has a standby session. That gives the endpoints a
 * head start, and still leaves time to renew the shortest lease.
 */
const FORMER_DELAY_MS = 100;
/** Limits how much a node can slow the client down. */
const MAX_SPREAD_MS = 2000;

/** The client's state at the time of a plan. */
export interface Status {
  sessions: Session[];
  /** False if every call has been waiting for a key for a while, or is a renewal that tolerates a delay. */
  urgent: boolean;
  /** The earliest time by which a call must be sent. */
  deadline: number;
  /** The names of members that must not be dialed now. */
  postponed?: string[];
}

/** What the client must do now. */
export class Plan {
  /** Start a handshake with each, and call dialEnded after it. */
  dial: Target[] = [];
  /** Indexes into Status.sessions. */
  probe: number[] = [];
  /** Look up each name, and call resolved if that succeeds. */
  resolve: string[] = [];
  /** Ask for the next plan then, or after the next event. */
  wakeAt = Infinity;

  /** Reports whether the time has come, and otherwise asks to be woken then. */
  isDue(at: number, now: number): boolean {
    if (at > now) this.wakeAt = Math.min(this.wakeAt, at);
    return at <= now;
  }
}

/** The state that lasts for as long as calls need a leader. */
interface Search {
  readonly began: number;
  /** A new leader has announced itself by then. */
  listenUntil: number;
  /** By node, once it has answered. */
  readonly probeAt: Map<bigint, number>;
  /** The address that was last named. */
  leader?: { name: string; firstNamed: number; lastNamed: number };
}

/** Times are milliseconds on any monotonic clock, and `random` returns a number from 0 to 1. */
export class Finder {
  /** How long the leader takes to tell all of its clients something. It is 0 unless there are hundreds. */
  spreadMs = 0;
  readonly #book: AddressBook;
  #search?: Search;
  /**
   * When the first search since the last working session with a leader began. A search ends with its last call, so
   * calls with short deadlines would otherwise never reach the members.
   */
  #lostAt = Infinity;
  /** Whether a leader has sent a view, so that the cluster offers standby sessions. */
  #subscribed = false;
  #refillAt = Infinity;
  #refillPause = FIRST_REFILL_MS;

  constructor(endpoints: string[], private readonly random: () => number) {
    this.#book = new AddressBook(endpoints);
  }

  get addresses(): readonly Address[] {
    return this.#book.all;
  }

  get searching(): boolean {
    return this.#search !== undefined;
  }

  /** A former address counts even after it was deleted, because a session there may still be open. */
  isMember({ name, former }: Pick<Target, "name" | "former">): boolean {
    if (former) return true;
    return this.#book.find({ name, index: 0 })?.member ?? false;
  }

  /** Calls need a leader, and no session can take them. */
  beginSearch(now: number): void {
    if (this.#search) return;

    this.#lostAt = Math.min(this.#lostAt, now);
    const listenUntil = now + this.#between(2 * this.spreadMs, 3 * this.spreadMs);
    this.#search = { began: now, listenUntil, probeAt: new Map() };
    this.#scheduleRefill(FIRST_REFILL_MS, now);
  }

  /** A session takes calls again, or none is left waiting. */
  endSearch(now: number): void {
    if (!this.#search) return;
    this.#search = undefined;
    this.#scheduleRefill(FIRST_REFILL_MS, now);
  }

  /** A lookup has found these sorted addresses. */
  resolved(name: string, ips: string[], now: number): void {
    const grown = this.#book.setIps(name, ips);
    if (grown) this.#scheduleRefill(FIRST_REFILL_MS, now);
  }

  /** DNS has said that the name does not exist. The IPs that it last had are member addresses until it is resolved. */
  notFound(name: string, ips: string[]): void {
    this.#book.addFormer(name, ips);
  }

  /** The name was given by a node of another cluster. */
  forget(name: string): void {
    this.#book.truncate(name, 0);
  }

  /** A handshake has ended. `node` is 0 unless a node identified itself. */
  dialEnded(target: Target, node: bigint): void {
    const address = this.#book.find(target);
    if (!address) return;
    address.dialing = false;
    if (node !== 0n) address.node = node;
  }

  /**
   * Whether the latest handshake shows that an endpoint has been moved to another cluster. No member is dialed while
   * that holds for any endpoint, or until a leader lists the members again.
   */
  setMoved(target: Target, moved: boolean): void {
    const address = this.#book.find(target);
    if (address) address.moved = moved;
  }

  /** A handshake of a search has found no leader, a session has broken, or the leader has redirected a request. */
  failed(target: Target, now: number): void {
    const address = this.#book.find(target);
    if (!address) return;

    // A newly named leader restarts the time, because a load balancer may take several attempts to reach it.
    const since = this.#search?.leader?.firstNamed ?? this.#search?.began ?? now;
    const slow = now - since >= ELECTION_TIME_MS || address.member;
    const pause = slow ? INTERVAL_MS : Math.min(FIRST_BACKOFF_MS * 2 ** address.failures, ELECTION_BACKOFF_MS);

    address.failures++;
    address.retryAt = now + this.#between(pause / 2, pause);
  }

  /** A leader has answered its first call. A pong would not do, because it may still redirect every request. */
  served(): void {
    for (const address of this.addresses) {
      address.failures = 0;
      address.retryAt = -Infinity;
    }
  }

  sessionEnded(now: number): void {
    this.#scheduleRefill(FIRST_REFILL_MS, now);
  }

  /** A leader has sent a view. */
  leaderView(spreadMs: number): void {
    this.#subscribed = true;
    this.spreadMs = Math.min(spreadMs, MAX_SPREAD_MS);
  }

  /** A leader's list of voters has these valid addresses. */
  members(names: string[]): void {
    this.#book.setMembers(names);
    for (const address of this.addresses) address.moved = false;
  }

  /** A node at a former address has named this leader. The list of voters may be stale, or may never have come. */
  memberNamed(name: string): void {
    this.#book.addMember(name);
  }

  /** A standby session has had a view, perhaps its first. `announced` is false if that answers a probe. */
  followerView(node: bigint, announced: boolean, now: number): void {
    if (!this.#search) return;
    this.#search.probeAt.set(node, now + INTERVAL_MS);
    // The leader's own announcement comes first, so the client has no session with it.
    if (announced) this.#search.listenUntil = now;
  }

  /** A redirect or a follower's view has given this valid address. */
  leaderNamed(name: string, now: number): void {
    this.#book.addHint(name);
    const search = this.#search;
    if (!search) return;

    if (search.leader?.name === name) {
      search.leader.lastNamed = now;
      return;
    }

    search.leader = { name, firstNamed: now, lastNamed: now };
    for (const address of this.addresses) {
      // Some pause remains, or two nodes that name each other would cause a storm.
      if (address.name === name) address.retryAt = Math.min(address.retryAt, now + FIRST_BACKOFF_MS);
    }
  }

  /** Returns what is due, and considers its dials and lookups started. */
  plan(status: Status, now: number): Plan {
    // While the leader's session is at a member address, the endpoints still count as lost. So the next search dials
    // the members at once, and the refills keep their pace, to notice soon if an endpoint has been moved.
    const atMember = status.sessions.some((session) => serves(session) && this.isMember(session.target));
    const recovered = !this.#search && status.sessions.some(serves) && !atMember;
    if (recovered) this.#lostAt = Infinity;

    const plan = new Plan();
    if (!plan.isDue(this.#listensUntil(status), now)) return plan;

    const refill = now >= this.#refillAt;
    if (refill) {
      plan.resolve = this.#staleNames();
      const keepsPace = this.searching || atMember;
      const pause = keepsPace ? FIRST_REFILL_MS : Math.min(2 * this.#refillPause, LAST_REFILL_MS);
      this.#scheduleRefill(pause, now);
    }
    plan.wakeAt = this.#refillAt;

    for (const address of this.addresses) {
      if (!address.dialing && plan.isDue(this.#dialAt(address, status, refill), now)) {
        address.dialing = true;
        plan.dial.push(address);
      }
    }
    for (const [index, session] of status.sessions.entries()) {
      if (plan.isDue(this.#probeAt(session), now)) plan.probe.push(index);
    }
    return plan;
  }

  /**
   * Returns until when to wait for an announcement, because probes from a whole fleet would delay the election. None
   * comes if only this client has lost its session, so each call keeps two thirds of its time.
   */
  #listensUntil({ sessions, urgent, deadline }: Status): number {
    const search = this.#search;
    if (!search || urgent || !sessions.some(standsBy)) return -Infinity;
    return Math.min(search.listenUntil, search.began + (deadline - search.began) / 3);
  }

  /** Returns when to ask the node of a standby session for its view. */
  #probeAt(session: Session): number {
    if (!this.#search || !standsBy(session) || session.pinged) return Infinity;
    // The first probe waits for the backoff, because the node may be a leader that has just redirected a request.
    return this.#search.probeAt.get(session.node) ?? this.#book.find(session.target)?.retryAt ?? -Infinity;
  }

  /** Returns when the address may be dialed: -Infinity for at once, and Infinity for not until something changes. */
  #dialAt(address: Address, { sessions, postponed }: Status, refill: boolean): number {
    if (!this.#search) {
      // A session at a member address does not count, because the endpoint may lead to another cluster by now.
      const connected = sessions.some((session) => address.leadsTo(session) && !this.isMember(session.target));
      const missing = this.#subscribed && address.endpoint && !connected;
      return refill && missing ? -Infinity : Infinity;
    }

    if (address.member) {
      const endpointMoved = this.addresses.some(({ moved }) => moved);
      if (endpointMoved || postponed?.includes(address.name)) return Infinity;
      const hasStandby = sessions.some((session) => address.leadsTo(session) && standsBy(session));
      const delay = address.former && !hasStandby ? FORMER_DELAY_MS : MEMBER_DELAY_MS + 2 * this.spreadMs;
      return Math.max(address.retryAt, address.sparedUntil(sessions), this.#lostAt + delay);
    }

    // A load balancer can lead to the leader although it has led to another node before. There are two signs of one,
    // and the refills cover a load balancer that shows neither.
    const mayBeBalancer = this.#book.isOnlyWayIn(address) || this.#lacksRouteToLeader(address, sessions);
    if (mayBeBalancer || refill) return address.retryAt;
    return Math.max(address.retryAt, address.sparedUntil(sessions));
  }

  /** Reports whether the named leader can only be reached through another address, such as this one. */
  #lacksRouteToLeader(address: Address, sessions: Session[]): boolean {
    const leader = this.#search?.leader;
    const named = leader && this.#book.find({ name: leader.name, index: 0 });
    if (!leader || !named) return false;

    // No node has answered at the named address, so it may be unreachable from here.
    const unproven = !named.endpoint && named.node === 0n;
    const newlyNamed = leader.lastNamed - leader.firstNamed < INTERVAL_MS;
    if (newlyNamed) {
      // The leader may be dead, or about to announce itself. Only a client that had to dial anyway goes on.
      return unproven && named.failures > 0 && address.failures > 0;
    }

    const leadsToFollower = named.sparedUntil(sessions) === Infinity;
    return unproven || leadsToFollower;
  }

  #scheduleRefill(pause: number, now: number): void {
    const mean = pause + 10 * this.spreadMs; // which limits a restarted node to a few hundred handshakes a second
    this.#refillPause = pause;
    this.#refillAt = now + this.#between(mean / 2, mean * 3 / 2);
  }

  /**
   * A name that has lost an address regains it when the node returns. The others are kept fresh at the slowest pace, in
   * case a DNS server fails together with the leader.
   */
  #staleNames(): string[] {
    const slowest = this.#refillPause === LAST_REFILL_MS;
    const firsts = this.addresses.filter(({ index, member }) => index === 0 && !member);
    return firsts.filter((first) => slowest || this.#book.hasShrunk(first)).map(({ name }) => name);
  }

  #between(low: number, high: number): number {
    return low + this.random() * (high - low);
  }
}
