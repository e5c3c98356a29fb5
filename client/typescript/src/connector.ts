// Supplies calls with a session. It carries out the plans of discovery, and accepts the first node that leads and
// passes the identity checks.

import { validAddress } from "./config";
import type { Address, Config } from "./config";
import { INTERVAL_MS } from "./discovery/addresses";
import type { Target } from "./discovery/addresses";
import { Finder } from "./discovery/finder";
import type { Status } from "./discovery/finder";
import { ClosedError, messageOf, RefusedError, WrongClusterError } from "./errors";
import { Handshake } from "./handshake";
import { explain, Host, referralBy } from "./hosts";
import type { Poll } from "./hosts";
import { checkAgreement, describe } from "./identity";
import type { Expectation, Identity } from "./identity";
import { afterMicrotasks } from "./realtime";
import type { Session } from "./session";
import { Sessions } from "./sessions";
import { aborted, at, now, onAbort, until } from "./time";
import type { Cancel, Signals } from "./time";
import { ReplyOp, STANDBY_OWNER, WrongPortError } from "./wire";
import type { Reply } from "./wire";

const AGREEMENT_TIMEOUT_MS = 200;
/** How long an acquire or a watch is still expected to be answered promptly. */
export const RECENT_CALL_MS = 1000;
/** The pause between the rounds of a search for which no caller waits. */
const EXIT_PAUSE_MS = 100;
/** Attempts that take longer than this could overlap without end, in spite of their backoff. */
const SLOW_DIAL_MS = 100;

/** A call that waits for a session. */
interface Waiter {
  readonly deadline: number;
  readonly promptAt: number;
  wake?: () => void;
}

interface Search {
  readonly began: number;
  readonly stop: AbortController;
}

export class Connector {
  readonly #finder: Finder;
  /** One for each of the finder's names. */
  readonly #hosts = new Map<string, Host>();
  readonly #sessions: Sessions;
  readonly #waiters = new Set<Waiter>();
  readonly #stop = new AbortController();
  #search?: Search;
  #planDue = false;
  #nextRoundAt = Infinity;
  #cancelTimer?: Cancel;

  constructor(readonly config: Config, private readonly onReplaced: (reason: string) => void) {
    this.#finder = new Finder(config.endpoints.map(({ name }) => name), Math.random);
    this.#sessions = new Sessions(config.observer, this.#finder, (session, view) => this.#changed(session, view));
    for (const address of config.endpoints) this.#hosts.set(address.name, this.#newHost(address, true));
  }

  get identity(): Identity | undefined {
    return this.#sessions.identity;
  }

  get generation(): number {
    return this.#sessions.generation;
  }

  get inFleet(): boolean {
    return this.#finder.spreadMs > 0;
  }

  /** Returns until when a background renewal waits for a slow leader, or for the announcement of the next one. */
  toleratesDelayUntil(deadline: number): number {
    if (!this.inFleet || this.#sessions.standbys.length === 0) return 0;
    return now() + Math.min(2 * this.#finder.spreadMs, (deadline - now()) / 3);
  }

  /** Aborts when the cluster is closed, which ends all background work. */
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
    const all = [...signals, this.closed];
    const waiter: Waiter = { deadline, promptAt };
    const cancel = now() < promptAt && promptAt < deadline ? at(promptAt, () => this.#poll()) : undefined;
    this.#waiters.add(waiter);
    try {
      for (let first = true; ; first = false) {
        aborted(all)?.throwIfAborted();
        if (this.session) return this.session;
        if (now() >= deadline || (!first && this.#misconfigured())) throw explain(this.#polls, this.#misconfigured());
        if (first) this.#poll();
        await until(new Promise<void>((resolve) => {
          waiter.wake = resolve;
        }), deadline, all);
      }
    } finally {
      cancel?.();
      this.#waiters.delete(waiter);
    }
  }

  close(): void {
    const error = new ClosedError("the client is closed");
    this.#stop.abort(error);
    this.#poll();
    this.#sessions.closeAll(error);
  }

  /** Members are left out. They need not be reachable from here, so their failures neither cause an error nor hide one. */
  get #polls(): Poll[] {
    if (!this.#search) return [];
    return this.#finder.addresses.filter(({ member }) => !member).map(({ name, index }) => {
      const host = this.#hosts.get(name) as Host;
      return { host, outcome: host.outcomes[index] };
    });
  }

  /** Follows an event: it begins or ends the search, and asks for a plan once for all events of this turn. */
  #poll(): void {
    const needed = this.#waiters.size > 0 || this.#sessions.overdue.length > 0;
    const search = this.#search;
    if (this.session || this.closed.aborted || !needed) {
      this.#search = undefined;
      this.#finder.endSearch(now());
      search?.stop.abort();
    } else if (!search) {
      this.#search = { began: now(), stop: new AbortController() };
      this.#finder.beginSearch(now());
      for (const host of this.#hosts.values()) host.outcomes = [];
    }
    if (this.#planDue) return;
    this.#planDue = true;
    afterMicrotasks(() => {
      this.#planDue = false;
      this.#cancelTimer?.();
      if (this.closed.aborted) return;
      // A search looks again soon in any case, to notice that its last waiter has left.
      const wakeAt = Math.min(this.#step(), this.#search ? now() + INTERVAL_MS : Infinity);
      if (wakeAt < Infinity) this.#cancelTimer = at(wakeAt, () => this.#poll());
    });
  }

  /** Carries out a plan, and returns when to ask for the next. */
  #step(): number {
    const { live } = this.#sessions;
    const status = this.#status(live);
    // A lookup or a TCP connect keeps the process alive. With no caller waiting, leave gaps in which it can exit.
    const unattended = this.#search !== undefined && status.deadline === Infinity && this.#sessions.overdue.length === 0;
    // A slow lookup cannot be cancelled and may outlast a lease, so keep dialing meanwhile. No slow name is looked up
    // again before the next gap, or overlapping lookups would leave none. The same goes for refills.
    const awaitsLookup = (unattended || !this.#search) && [...this.#hosts.values()].some(({ lookup, slow }) => lookup && slow);
    // A member may be unreachable, so keep dialing while one is tried too. Likewise, slow members wait for the next gap.
    const awaitsMember = unattended && this.#finder.addresses.some(({ member, dialing }) => member && dialing);
    if (awaitsMember) {
      const members = this.#finder.addresses.filter(({ member }) => member);
      status.postponed = members.filter((member) => (this.#hostOf(member) as Host).dialMs > SLOW_DIAL_MS).map(({ name }) => name);
    }
    const stalled = awaitsLookup || awaitsMember;
    if (unattended && !stalled) {
      const busy = this.#finder.addresses.some(({ name, dialing }) => dialing || this.#hosts.get(name)?.lookup);
      this.#nextRoundAt = busy ? Infinity : Math.min(this.#nextRoundAt, now() + EXIT_PAUSE_MS);
      if (now() < this.#nextRoundAt) return this.#nextRoundAt;
    }
    this.#nextRoundAt = Infinity;
    const plan = this.#finder.plan(status, now());
    for (const target of plan.dial) void this.#dial(target, stalled);
    for (const name of plan.resolve) this.#resolve(this.#hosts.get(name) as Host, stalled).catch(() => undefined);
    for (const index of plan.probe) live[index]?.ping();
    return plan.wakeAt;
  }

  #status(live: Session[]): Status {
    const time = now();
    const recently = (this.#search?.began ?? time) - RECENT_CALL_MS;
    const stuck = this.#sessions.overdue.flatMap(({ calls }) => calls);
    const waiters = [...this.#waiters];
    return {
      sessions: live.map(({ route, term, promoted, pinged, silentSince, roundTrip }) => ({
        target: route.target, node: term.node, standby: !promoted, pinged, silentSince, roundTrip,
      })),
      urgent: waiters.some(({ promptAt }) => time >= promptAt) || stuck.some(({ request, sentAt }) => !request || sentAt > recently),
      deadline: waiters.reduce((earliest, { deadline }) => Math.min(earliest, deadline), Infinity),
    };
  }

  #wake(): void {
    this.#waiters.forEach(({ wake }) => wake?.());
  }

  #changed(session: Session, view?: Reply): void {
    const { target } = session.route;
    if (session.error) this.#finder.sessionEnded(now());
    if (session.broken || view?.op === ReplyOp.Moved) this.#finder.failed(target, now());
    if (view && session.moved !== undefined) {
      if (view.op === ReplyOp.View) this.#finder.followerView(view.node, view.owner === STANDBY_OWNER, now());
      const host = this.#hostOf(target);
      if (host) host.outcomes[target.index] = { peer: session.peer, error: notLeader(session) };
      this.#recordRedirect(session);
    }
    this.#recordMembers(session);
    if (session.usable) {
      const upgraded = (session.peer?.oldest ?? 1) > 1;
      if (upgraded) this.#hosts.forEach(({ referral }) => delete referral.allowVersion1);
      this.#wake();
    }
    this.#poll();
  }

  #newHost(address: Address, endpoint: boolean): Host {
    return new Host(address, endpoint, (former) => {
      // Without an accepted cluster ID, nothing would show that an address has been reused.
      if (!this.identity || this.#hosts.get(address.name)?.former !== former) return;
      this.#finder.notFound(address.name, former.ipsWithPort);
      this.#poll();
    });
  }

  #hostOf({ name, former }: Target): Host | undefined {
    const host = this.#hosts.get(name);
    return former ? host?.former : host;
  }

  async #resolve(host: Host, skipIfSlow: boolean): Promise<void> {
    const skip = skipIfSlow && host.slow;
    const { name } = host.address;
    if (!skip) await (this.#finder.isMember({ name }) ? host.resolveInTurn(this.#search?.stop.signal) : host.resolve());
    this.#finder.resolved(name, host.ipsWithPort, now());
    this.#poll();
  }

  /** Performs one handshake of a plan. A search may begin or end meanwhile. It never rejects. */
  async #dial(target: Target, skipSlowLookup: boolean): Promise<void> {
    const host = this.#hostOf(target) as Host;
    const searchEnded = this.#search?.stop.signal;
    const began = now();
    let handshake: Handshake | undefined;
    let session: Session | undefined;
    const cancel = searchEnded && onAbort(searchEnded, () => handshake?.stopConnecting());
    try {
      if (!target.former) await this.#resolve(host, skipSlowLookup);
      const ip = host.ips[target.index];
      if (ip === undefined || searchEnded?.aborted) return;
      handshake = new Handshake(this.config, { target, address: host.address, ip }, this.#expectation(host), this.closed);
      session = await handshake.run(this.#sessions.overdue[0]?.term.epoch);
      if (host.endpoint) this.#leaveMembers(session);
      host.outcomes[target.index] = { peer: session.peer };
      await this.#use(session, host);
    } catch (error) {
      if (!session?.supervisor) session?.drain();
      if (!session && !searchEnded?.aborted) this.#finder.setMoved(target, false);
      host.outcomes[target.index] = { peer: handshake?.session?.peer, error };
      this.config.observer.log("debug", () => `${target.name}: ${messageOf(error)}`);
      if (this.#misconfigured()) this.#wake();
    } finally {
      cancel?.();
      host.dialMs = now() - began;
      this.#finder.dialEnded(target, session?.term.node ?? 0n);
      if (this.#finder.searching) this.#finder.failed(target, now());
      this.#poll();
    }
  }

  /**
   * Gives up the sessions at member addresses if a connection to an endpoint leads to the same leader, or to another
   * cluster. A client that stayed there after a load balancer was moved would take keys from one cluster while new
   * processes take them from the other.
   */
  #leaveMembers({ route, peer, moved, term }: Session): void {
    const { open } = this.#sessions;
    const atMembers = open.filter((each) => this.#finder.isMember(each.route.target));
    const atEndpoint = open.some((each) => this.#hostOf(each.route.target)?.endpoint);

    const otherCluster = Boolean(peer?.id) && this.identity !== undefined && peer?.id !== this.identity.id;
    this.#finder.setMoved(route.target, otherCluster && !atEndpoint);
    if (peer && otherCluster && !atEndpoint) {
      // Draining would leave the acquires in the queues of the previous cluster.
      for (const each of atMembers) each.close(new Error(`the endpoint ${route.address.name} belongs to ${describe(peer)}`));
      return;
    }

    for (const each of atMembers) {
      if (moved === undefined && each.term.node === term.node) each.drain();
    }
  }

  /** Makes a session of a connection that has completed the handshake. It throws unless the node leads. */
  async #use(session: Session, host: Host): Promise<void> {
    const search = this.#search;
    if (search && session.moved === undefined) await this.#awaitEndpoints(session.peer, search);
    this.closed.throwIfAborted();
    const memberFollows = session.moved !== undefined && this.#finder.isMember(session.route.target);
    if (search && search === this.#search && session.moved === undefined) this.#admit(session, host);
    else if (memberFollows) session.drain();
    else this.#sessions.keepAsStandby(session);
    if (session.moved === undefined) return;
    // A discarded handshake does not replace a probe, which tells a follower of stranded clients.
    if (session.supervisor) this.#finder.followerView(session.term.node, false, now());
    this.#recordRedirect(session);
    throw notLeader(session);
  }

  #expectation({ endpoint, referral }: Host): Expectation {
    const cluster = referral.cluster?.id ? referral.cluster : this.identity ?? referral.cluster;
    return { name: this.config.clusterName, cluster: endpoint ? undefined : cluster, allowVersion1: referral.allowVersion1 };
  }

  /** Learns the host that a redirect names. A version 1 node passes on the identity that was expected of it. */
  #recordRedirect({ route, peer, moved = "" }: Session): void {
    const address = validAddress(moved);
    if (!address) return; // the other addresses are polled anyway
    // The leader's address remains a member address, for #leaveMembers.
    if (this.#finder.isMember(route.target) && this.#finder.isMember(address)) return;
    const from = this.#hostOf(route.target);
    const host = this.#hosts.get(address.name) ?? this.#newHost(address, false);
    host.referral = peer
      ? referralBy(peer)
      : { cluster: from?.endpoint ? undefined : from?.referral.cluster, allowVersion1: !this.config.clusterName };
    this.#hosts.set(address.name, host);
    this.#finder.leaderNamed(address.name, now());
    this.#pruneHosts();
  }

  /** Takes the voters that a node of the accepted cluster has listed. Each is trusted as if that node had redirected there. */
  #recordMembers(session: Session): void {
    const { peer, members } = session;
    if (!members || !peer?.id || peer.id !== this.identity?.id) return;
    session.members = undefined;

    const addresses = members.flatMap((name) => validAddress(name) ?? []);
    this.#finder.members(addresses.map(({ name }) => name));
    for (const address of addresses.filter(({ name }) => this.#finder.isMember({ name }))) {
      const host = this.#hosts.get(address.name) ?? this.#newHost(address, false);
      host.referral = referralBy(peer);
      this.#hosts.set(address.name, host);
    }
    this.#pruneHosts();
  }

  #pruneHosts(): void {
    for (const name of this.#hosts.keys()) {
      if (!this.#finder.addresses.some((address) => address.name === name)) this.#hosts.delete(name);
    }
  }

  /** Throws if the endpoints contradict the identity of a leader. */
  async #awaitEndpoints(peer: Identity | undefined, search: Search): Promise<void> {
    if (peer ? peer.id === this.identity?.id : (this.#sessions.latest?.peer?.oldest ?? 1) < 2) return;
    const endpoints = () => this.#polls.filter(({ host }) => host.endpoint);
    // Replacing a cluster ends all locks, so for that every endpoint gets a full attempt.
    const deadline = now() + (peer && this.identity ? INTERVAL_MS + this.config.connectTimeoutMs : AGREEMENT_TIMEOUT_MS);
    while (search === this.#search && now() < deadline && endpoints().some(({ outcome }) => !outcome)) {
      await until(undefined, now() + 2);
    }
    if (search !== this.#search) return;
    const seen = endpoints().flatMap(({ host, outcome }): [string, Identity][] => (outcome?.peer?.id ? [[host.address.name, outcome.peer]] : []));
    for (const standby of this.#sessions.standbys) {
      if (peer && standby.peer?.id !== peer.id) standby.drain(); // its address may lead to the new cluster by now
    }
    checkAgreement(peer, this.identity, seen);
  }

  #admit(session: Session, host: Host): void {
    const { peer, error } = session;
    if (error) throw error;
    if (peer && this.identity && peer.id !== this.identity.id) this.#replaceCluster(this.identity, peer, host);
    this.#sessions.identity = peer ?? this.identity;
    this.#sessions.adopt(session);
  }

  #replaceCluster(previous: Identity, next: Identity, leader: Host): void {
    const reason = `the endpoints now belong to ${describe(next)}, which has replaced ${describe(previous)}`;
    // A cluster of the same name may have been recovered with its grants, and the next renewal tells.
    const renamed = next.name !== previous.name;
    if (renamed) this.#sessions.generation++;
    this.#sessions.closeAll(new Error(reason));
    for (const [name, host] of this.#hosts) {
      if (!host.endpoint && host !== leader) this.#finder.forget(name);
    }
    this.#pruneHosts();
    this.config.observer.warn(reason);
    if (renamed) this.onReplaced(reason);
  }

  /** Reports whether every node has given an answer that more polling will not change. */
  #misconfigured(): boolean {
    return this.#search !== undefined && this.#polls.map(({ outcome }) => outcome?.error).every((error) => error instanceof RefusedError ||
      (error instanceof WrongClusterError && !this.identity) ||
      (error instanceof WrongPortError && !this.#sessions.latest)); // after a session, it may be a proxy's report of an outage
  }
}

function notLeader({ moved }: Session): Error {
  return new Error(moved ? "not the leader" : "knows of no leader");
}
