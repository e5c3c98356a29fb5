// Supplies calls with a session. It carries out the plans of discovery, and accepts the first node that leads and
// passes the identity checks.

import type { Config } from "./config";
import { isMisconfigured, whyNoLeader } from "./diagnosis";
import { INTERVAL_MS } from "./discovery/addresses";
import type { Target } from "./discovery/addresses";
import { Finder } from "./discovery/finder";
import type { Status } from "./discovery/finder";
import { ClosedError, messageOf } from "./errors";
import { ExitGaps } from "./exitgaps";
import { Handshake } from "./handshake";
import type { Host } from "./host";
import { Hosts } from "./hosts";
import { checkAgreement, describe } from "./identity";
import type { Identity, PresentedIdentity } from "./identity";
import { afterMicrotasks } from "./realtime";
import type { Session } from "./session";
import { Sessions } from "./sessions";
import { aborted, at, now, onAbort, sleep, until } from "./time";
import type { Cancel, Signals } from "./time";
import { ReplyOp, STANDBY_OWNER } from "./wire";
import type { Reply } from "./wire";

/** How long the other endpoints get to contradict the identity of a leader, unless it would replace the cluster. */
const AGREEMENT_TIMEOUT_MS = 200;
const AGREEMENT_POLL_MS = 2;
/** How long an acquire or a watch is still expected to be answered promptly. */
export const RECENT_CALL_MS = 1000;

/** A call that waits for a session. */
interface Waiter {
  readonly deadline: number;
  /** From then on the call is urgent. */
  readonly promptAt: number;
  wake?: () => void;
}

interface Search {
  readonly began: number;
  readonly stop: AbortController;
}

export class Connector {
  readonly #finder: Finder;
  readonly #hosts: Hosts;
  readonly #exitGaps: ExitGaps;
  readonly #sessions: Sessions;
  readonly #waiters = new Set<Waiter>();
  readonly #stop = new AbortController();
  #search?: Search;
  #stepDue = false;
  #cancelTimer?: Cancel;

  constructor(readonly config: Config, private readonly onReplaced: (reason: string) => void) {
    this.#finder = new Finder(config.endpoints.map(({ name }) => name), Math.random);
    this.#sessions = new Sessions(config.observer, this.#finder, (session, view) => this.#changed(session, view));
    this.#hosts = new Hosts(config, this.#finder, (former) => this.#notFound(former));
    this.#exitGaps = new ExitGaps(this.#finder, this.#hosts);
  }

  get identity(): Identity | undefined {
    return this.#sessions.identity;
  }

  get generation(): number {
    return this.#sessions.generation;
  }

  /** Whether the leader has so many clients that their background work must be spread out. */
  get inFleet(): boolean {
    return this.#finder.spreadMs > 0;
  }

  /**
   * Returns until when a background renewal waits for a slow leader, or for the announcement of the next one. Pings and
   * probes from every holder of a fleet would delay both (rule patient-renewal).
   */
  toleratesDelayUntil(deadline: number): number {
    if (!this.inFleet || this.#sessions.standbys.length === 0) return 0;
    return now() + Math.min(2 * this.#finder.spreadMs, (deadline - now()) / 3);
  }

  /** Aborts when the connector is closed, which ends all background work. */
  get closed(): AbortSignal {
    return this.#stop.signal;
  }

  /** The session with the leader, if there is a usable one. */
  get session(): Session | undefined {
    return this.#sessions.leader;
  }

  /**
   * Waits for a usable session. It throws at the deadline, when a signal aborts, or once every node has refused. Before
   * `promptAt`, a client in a fleet first waits for the leader to announce itself. A wait without a deadline lets the
   * process exit.
   */
  async awaitLeader(deadline: number, signals: Signals, promptAt = Infinity): Promise<Session> {
    const allSignals = [...signals, this.closed];
    const waiter: Waiter = { deadline, promptAt };
    const becomesUrgent = now() < promptAt && promptAt < deadline;
    const cancel = becomesUrgent ? at(promptAt, () => this.#update()) : undefined;
    this.#waiters.add(waiter);

    try {
      for (let first = true; ; first = false) {
        aborted(allSignals)?.throwIfAborted();
        if (this.session) return this.session;

        // A new call does not fail at once on earlier refusals, because its credentials may have been corrected.
        const refused = !first && this.#misconfigured();
        if (refused || now() >= deadline) throw this.#whyNoLeader();

        if (first) this.#update();
        const { promise: woken, resolve } = Promise.withResolvers<void>();
        waiter.wake = resolve;
        await until(woken, deadline, allSignals);
      }
    } finally {
      cancel?.();
      this.#waiters.delete(waiter);
    }
  }

  close(): void {
    const error = new ClosedError("the client is closed");
    this.#stop.abort(error);
    this.#update();
    this.#sessions.closeAll(error);
  }

  /** Follows an event: it begins or ends the search, and takes one step for all events of this turn. */
  #update(): void {
    const needsLeader = this.#waiters.size > 0 || this.#sessions.overdue.length > 0;
    if (needsLeader && !this.session && !this.closed.aborted) this.#beginSearch();
    else this.#endSearch();

    if (this.#stepDue) return;
    this.#stepDue = true;
    afterMicrotasks(() => this.#run());
  }

  #beginSearch(): void {
    if (this.#search) return;

    this.#search = { began: now(), stop: new AbortController() };
    this.#finder.beginSearch(now());
    for (const host of this.#hosts.all) host.attempts = [];
  }

  #endSearch(): void {
    const search = this.#search;
    this.#search = undefined;
    this.#finder.endSearch(now());
    search?.stop.abort();
  }

  /** Takes a step, and sets the timer for the next. */
  #run(): void {
    this.#stepDue = false;
    this.#cancelTimer?.();
    if (this.closed.aborted) return;

    let wakeAt = this.#step();
    // A search looks again soon in any case, to notice that its last waiter has left.
    if (this.#search) wakeAt = Math.min(wakeAt, now() + INTERVAL_MS);
    if (wakeAt < Infinity) this.#cancelTimer = at(wakeAt, () => this.#update());
  }

  /** Carries out a plan, and returns when to ask for the next. */
  #step(): number {
    const { live, overdue } = this.#sessions;
    const status = this.#status(live);

    // Only background work waits without a deadline, and it must let the process exit.
    const callerMayWait = status.deadline < Infinity || overdue.length > 0;
    const unattended = this.#search !== undefined && !callerMayWait;
    const { pauseUntil, skipSlowLookups, postponed } = this.#exitGaps.restrict(unattended);
    if (pauseUntil !== undefined) return pauseUntil;

    const plan = this.#finder.plan({ ...status, postponed }, now());
    for (const target of plan.dial) void this.#dial(target, skipSlowLookups);
    for (const name of plan.resolve) {
      const host = this.#hosts.get({ name }) as Host;
      this.#resolve(host, skipSlowLookups).catch(() => undefined); // only a dial reports a failed lookup
    }
    for (const index of plan.probe) live[index]?.ping();
    return plan.wakeAt;
  }

  #status(live: Session[]): Status {
    const sessions = live.map(({ route, term, promoted, health }) => ({
      target: route.target,
      node: term.node,
      standby: !promoted,
      pinged: health.pingUnanswered,
      silentSince: health.suspectedAt,
      roundTrip: health.roundTrip,
    }));

    const time = now();
    const waiters = [...this.#waiters];
    const deadline = waiters.reduce((earliest, waiter) => Math.min(earliest, waiter.deadline), Infinity);
    const hasPromptWaiter = waiters.some(({ promptAt }) => time >= promptAt);

    // A call on a silent session is no waiter. It is urgent if it is unsent, or was recent when the search began.
    const recentSince = (this.#search?.began ?? time) - RECENT_CALL_MS;
    const stuckCalls = this.#sessions.overdue.flatMap(({ calls }) => calls);
    const hasRecentCall = stuckCalls.some(({ request, sentAt }) => !request || sentAt > recentSince);

    return { sessions, urgent: hasPromptWaiter || hasRecentCall, deadline };
  }

  #wakeWaiters(): void {
    for (const { wake } of this.#waiters) wake?.();
  }

  /** Passes a session's news on to the finder, the hosts and the waiters. See Supervisor.changed. */
  #changed(session: Session, view?: Reply): void {
    if (session.error) this.#finder.sessionEnded(now());
    if (session.broken || view?.op === ReplyOp.Moved) this.#finder.failed(session.route.target, now());
    if (view && !session.leads) this.#followerView(session, view);
    this.#recordMembers(session);

    if (session.usable) this.#wakeWaiters();
    this.#update();
  }

  /** Handles a view or a redirect from a node that does not lead. */
  #followerView(session: Session, view: Reply): void {
    if (view.op === ReplyOp.View) {
      const announced = view.owner === STANDBY_OWNER; // otherwise the view answers a probe
      this.#finder.followerView(view.node, announced, now());
    }

    const { target } = session.route;
    const host = this.#hosts.get(target);
    if (host) host.attempts[target.index] = { peer: session.peer, error: notLeader(session) };
    this.#hosts.recordRedirect(session);
  }

  /** Takes the session's list of voters, once its cluster is the accepted one. */
  #recordMembers(session: Session): void {
    const { peer, members } = session;
    if (!members || peer.id !== this.identity?.id) return;

    session.members = undefined;
    this.#hosts.recordMembers(members, peer);
  }

  /** DNS has said that a name does not exist (rule last-known-addresses). */
  #notFound(former: Host): void {
    // Without an accepted cluster ID, nothing would show that an address has been reused.
    if (!this.identity) return;
    const { name } = former.address;
    if (this.#hosts.get({ name, former: true }) !== former) return; // the name was dropped during its lookup

    this.#finder.notFound(name, former.ipsWithPort);
    this.#update();
  }

  async #resolve(host: Host, skipIfSlow: boolean): Promise<void> {
    const skip = skipIfSlow && host.slow;
    if (!skip) {
      if (this.#finder.isMember(host.address)) await host.resolveInTurn(this.#search?.stop.signal);
      else await host.resolve();
    }

    this.#finder.resolved(host.address.name, host.ipsWithPort, now());
    this.#update();
  }

  /** Performs one handshake of a plan. A search may begin or end meanwhile. It never rejects. */
  async #dial(target: Target, skipSlowLookup: boolean): Promise<void> {
    const host = this.#hosts.get(target) as Host;
    const searchEnded = this.#search?.stop.signal;
    const began = now();
    let handshake: Handshake | undefined;
    let session: Session | undefined;
    const cancel = searchEnded && onAbort(searchEnded, () => handshake?.stopConnecting());

    const connect = async () => {
      const ip = host.ips[target.index];
      if (ip === undefined || searchEnded?.aborted) return undefined;

      const expected = this.#hosts.expectationFor(host, this.identity);
      handshake = new Handshake(this.config, { target, address: host.address, ip }, expected, this.closed);
      const silentEpoch = this.#sessions.overdue[0]?.term.epoch;
      return handshake.run(silentEpoch);
    };

    try {
      if (!target.former) await this.#resolve(host, skipSlowLookup);
      session = await connect();

      // A recovered cluster has a new ID too, so the node is rejected only if DNS contradicts its address.
      const contradicted = session && this.#isOtherCluster(session.peer)
        && await host.contradicts(session.route.ip, session.peer.id);
      if (contradicted) {
        session?.drain();
        session = undefined; // in case the next handshake fails
        session = await connect();
      }
      if (!session) return;

      if (host.endpoint) this.#leaveMembers(session);
      host.attempts[target.index] = { peer: session.peer };
      await this.#use(session, host);
    } catch (error) {
      const kept = session?.supervisor !== undefined;
      if (!kept) session?.drain();
      // An endpoint that fails no longer counts as moved, unless the end of the search has cut its handshake short.
      if (!session && !searchEnded?.aborted) this.#finder.setMoved(target, false);

      host.attempts[target.index] = { peer: handshake?.session?.peer, error };
      this.config.observer.log("debug", () => `${target.name}: ${messageOf(error)}`);
      if (this.#misconfigured()) this.#wakeWaiters();
    } finally {
      cancel?.();
      host.dialMs = now() - began;
      this.#finder.dialEnded(target, session?.term.node ?? 0n);
      // The search goes on, so this address has not led to the leader.
      if (this.#finder.searching) this.#finder.failed(target, now());
      this.#update();
    }
  }

  #isOtherCluster(peer: Identity): boolean {
    return peer.id !== "" && this.identity !== undefined && peer.id !== this.identity.id;
  }

  /**
   * Gives up the sessions at member addresses if a connection to an endpoint leads to the same leader, or to another
   * cluster. A client that stayed there after a load balancer was moved would take keys from one cluster while new
   * processes take them from the other.
   */
  #leaveMembers({ route, peer, leads, term }: Session): void {
    const { open } = this.#sessions;
    const atMembers = open.filter((each) => this.#finder.isMember(each.route.target));
    const anyAtEndpoint = open.some((each) => this.#hosts.get(each.route.target)?.endpoint);

    const moved = this.#isOtherCluster(peer) && !anyAtEndpoint;
    this.#finder.setMoved(route.target, moved);

    for (const each of atMembers) {
      if (moved) {
        // Draining would leave the acquires in the queues of the previous cluster.
        each.close(new Error(`the endpoint ${route.address.name} belongs to ${describe(peer)}`));
      } else if (leads && each.term.node === term.node) {
        each.drain();
      }
    }
  }

  /** Makes a session of a connection that has completed the handshake. It throws unless the node leads. */
  async #use(session: Session, host: Host): Promise<void> {
    const search = this.#search;
    if (search && session.leads) await this.#awaitEndpoints(session.peer, search);
    this.closed.throwIfAborted();

    // During that wait the search may have ended, and the node may have been deposed.
    const sameSearch = search !== undefined && search === this.#search;
    const followerAtMember = !session.leads && this.#finder.isMember(session.route.target);
    if (sameSearch && session.leads) this.#admit(session, host);
    else if (followerAtMember) session.drain();
    else this.#sessions.keepAsStandby(session);
    if (session.leads) return;

    // A discarded handshake does not replace a probe, which tells a follower of stranded clients.
    const kept = session.supervisor !== undefined;
    if (kept) this.#finder.followerView(session.term.node, false, now());
    this.#hosts.recordRedirect(session);
    throw notLeader(session);
  }

  /** Waits for the endpoints if a leader's identity is not the accepted one, and throws if they contradict it. */
  async #awaitEndpoints(peer: Identity, search: Search): Promise<void> {
    if (peer.id === this.identity?.id) return;

    // Replacing a cluster can end all locks, so for that every endpoint gets a full attempt.
    const replaces = this.identity !== undefined;
    const deadline = now() + (replaces ? INTERVAL_MS + this.config.connectTimeoutMs : AGREEMENT_TIMEOUT_MS);
    const endpoints = () => this.#hosts.statuses.filter(({ host }) => host.endpoint);
    const allTried = () => endpoints().every(({ attempt }) => attempt);
    while (search === this.#search && now() < deadline && !allTried()) await sleep(AGREEMENT_POLL_MS, []);
    if (search !== this.#search) return;

    const presented: PresentedIdentity[] = [];
    for (const { host, attempt } of endpoints()) {
      if (attempt?.peer?.id) presented.push({ endpoint: host.address.name, identity: attempt.peer });
    }
    for (const standby of this.#sessions.standbys) {
      if (standby.peer.id !== peer.id) standby.drain(); // its address may lead to the new cluster by now
    }
    checkAgreement(peer, this.identity, presented);
  }

  /** Accepts the identity of a leader, and lets its session carry calls. */
  #admit(session: Session, host: Host): void {
    const { peer, error } = session;
    if (error) throw error;

    const previous = this.identity;
    const replaces = previous !== undefined && peer.id !== previous.id;
    if (replaces) this.#replaceCluster(previous, peer, host);

    this.#sessions.identity = peer;
    this.#sessions.adopt(session);
  }

  #replaceCluster(previous: Identity, next: Identity, leader: Host): void {
    const reason = `the endpoints now belong to ${describe(next)}, which has replaced ${describe(previous)}`;
    // A cluster of the same name may have been recovered with its grants, and the next renewal tells.
    const renamed = next.name !== previous.name;
    if (renamed) this.#sessions.generation++;

    this.#sessions.closeAll(new Error(reason));
    this.#hosts.forgetAllBut(leader);

    this.config.observer.warn(reason);
    if (renamed) this.onReplaced(reason);
  }

  #misconfigured(): boolean {
    return this.#search !== undefined && isMisconfigured(this.#hosts.statuses, this.#sessions);
  }

  #whyNoLeader(): Error {
    const statuses = this.#search ? this.#hosts.statuses : []; // those of an earlier search are stale
    return whyNoLeader(statuses, this.#misconfigured());
  }
}

function notLeader({ leaderAddress }: Session): Error {
  return new Error(leaderAddress ? "not the leader" : "knows of no leader");
}
