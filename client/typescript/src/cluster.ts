// Leader discovery. While a request needs a leader and no session is usable, a search probes the standby sessions and
// dials the other addresses. The first node that leads and passes the identity checks gets the requests.

import { parseAddress } from "./config";
import type { Address, Config } from "./config";
import { ClosedError, messageOf, RefusedError, UnavailableError, UnsupportedError, WrongClusterError } from "./errors";
import { Handshake } from "./handshake";
import { Host, MAX_ADDRESSES, MAX_BACKOFF_MS } from "./hosts";
import type { Target } from "./hosts";
import { checkAgreement, describe } from "./identity";
import type { Expectation, Identity } from "./identity";
import { covers, RECENT_CALL_MS, Schedule } from "./search";
import type { Search } from "./search";
import type { Session } from "./session";
import { Sessions } from "./sessions";
import { aborted, at, now, onAbort, until } from "./time";
import type { Cancel, Signals } from "./time";
import { STANDBY_OWNER, WrongPortError } from "./wire";
import type { Reply } from "./wire";

const AGREEMENT_MS = 200;
/** A handshake that fails this late, on an open connection, suggests that the node is overloaded. */
const SLOW_FAILURE_MS = 200;

export class Cluster {
  readonly #hosts = new Map<string, Host>();
  readonly #sessions: Sessions;
  readonly #waiters = new Set<() => void>();
  readonly #stop = new AbortController();
  readonly #schedule: Schedule;
  /** The epoch in the latest announcement by a follower. */
  #announced = 0n;
  #cancelTimer?: Cancel;

  constructor(readonly config: Config, private readonly onReplaced: (reason: string) => void, leaseEnd: () => number) {
    this.#sessions = new Sessions(config.observer, (session, view) => this.#changed(session, view), leaseEnd);
    this.#schedule = new Schedule(this.#sessions, () => this.#targets);
    for (const address of config.endpoints) this.#addHost(address, true);
  }

  get identity(): Identity | undefined {
    return this.#sessions.identity;
  }

  get generation(): number {
    return this.#sessions.generation;
  }

  get inFleet(): boolean {
    return this.#sessions.spreadMs > 0;
  }

  /** Returns until when a background renewal waits for a slow leader, or for the announcement of the next one. */
  patientUntil(deadline: number): number {
    if (!this.inFleet || this.#sessions.standbys.length === 0) return 0;
    return now() + Math.min(2 * this.#sessions.spreadMs, (deadline - now()) / 3);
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
   * `promptAt`, a client in a fleet first waits for the leader to announce itself.
   */
  async leader(deadline: number, signals: Signals, promptAt = Infinity): Promise<Session> {
    const all = [...signals, this.closed];
    let wake = (): void => undefined;
    const waiter = () => wake();
    const prompt = now() >= promptAt;
    const cancel = !prompt && promptAt < deadline ? at(promptAt, () => this.#poll(true)) : undefined;
    this.#waiters.add(waiter);
    try {
      for (let first = true; ; first = false) {
        aborted(all)?.throwIfAborted();
        if (this.session) return this.session;
        if (now() >= deadline || (!first && this.#hopeless())) throw this.#explain();
        this.#sessions.returnBefore(deadline);
        if (first) this.#poll(prompt);
        await until(new Promise<void>((resolve) => {
          wake = resolve;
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

  #addHost(address: Address, endpoint: boolean): Host {
    const learned = [...this.#hosts.values()].filter((host) => !host.endpoint);
    if (learned[0] && learned.length >= MAX_ADDRESSES) this.#hosts.delete(learned[0].address.name);
    const host = new Host(address, endpoint);
    this.#hosts.set(address.name, host);
    return host;
  }

  get #targets(): Target[] {
    return [...this.#hosts.values()].flatMap((host) => host.targets);
  }

  get #search(): Search | undefined {
    return this.#schedule.search;
  }

  /** Starts or ends the search, and sets the timer for whatever is due next. */
  #poll(prompt = false): void {
    const { overdue, latest } = this.#sessions;
    if (this.session || this.closed.aborted || (this.#waiters.size === 0 && overdue.length === 0)) {
      this.#schedule.endSearch();
    } else {
      const search = this.#search ?? this.#schedule.startSearch();
      // Followers announce a leader after it has announced itself, so then the client has no session with it.
      const missed = this.#announced > (latest?.term.epoch ?? 0n);
      const recent = overdue.some(({ calls }) => calls.some(({ request, sentAt }) => !request || sentAt > search.start - RECENT_CALL_MS));
      if (prompt || missed || recent) search.listenUntil = 0;
    }
    const next = this.closed.aborted ? Infinity : this.#schedule.advance((target) => void this.#try(target));
    this.#cancelTimer?.();
    this.#cancelTimer = next < Infinity ? at(next, () => this.#poll()) : undefined;
  }

  #wake(): void {
    this.#waiters.forEach((wake) => wake());
  }

  #changed(session: Session, view?: Reply): void {
    const target = this.#hosts.get(session.address.name)?.targets.find(({ ip }) => ip === session.ip);
    if (session.error ? !this.#search : view?.op === "M") target?.backOff();
    if (view && session.moved !== undefined) {
      if (view.op === "V" && view.owner === STANDBY_OWNER) this.#announced = view.epoch;
      if (target) target.outcome = { peer: session.peer, error: notLeader(session) };
      this.#follow(session);
    }
    if (session.usable) {
      for (const each of this.#targets) {
        each.overloaded = false;
        each.shortenBackoff();
        if ((session.peer?.oldest ?? 1) > 1) delete each.host.referral.allowVersion1; // any upgrade is over
      }
    }
    if (session.usable || this.#sessions.returnAt > now()) this.#wake();
    this.#poll();
  }

  /** Performs one handshake and acts on its result. It never rejects. */
  async #try(target: Target): Promise<void> {
    const { host } = target;
    const search = this.#search;
    let handshake: Handshake | undefined;
    let session: Session | undefined;
    const cancel = search && onAbort(search.stop.signal, () => handshake?.stopConnecting());
    Object.assign(target, { dialing: true, declined: false, dialedAt: now() });
    try {
      await host.resolve();
      this.#poll(); // there may be new targets
      if (target.ip === undefined || (search ? search.stop.signal.aborted : covers(this.#sessions.live, target))) return;
      handshake = new Handshake(this.config, host.address, target.ip, this.#expectation(host), this.closed, this.#sessions.spreadMs);
      session = await handshake.run(this.#sessions.overdue.find(({ silentSince }) => silentSince !== undefined)?.term.epoch);
      Object.assign(target, { answered: true, overloaded: false, outcome: { peer: session.peer } });
      await this.#use(session, target);
    } catch (error) {
      if (!session?.supervisor) session?.retire();
      target.outcome = { peer: handshake?.session?.peer, error };
      target.declined ||= error instanceof RefusedError || error instanceof WrongClusterError;
      target.overloaded = !session && !target.declined && Boolean(handshake?.session?.routes.size) && now() - target.dialedAt >= SLOW_FAILURE_MS;
      this.#failed(target, error, session);
    } finally {
      cancel?.();
      target.dialing = false;
      target.retryAt = Math.max(target.retryAt, now());
      // Turns that have passed meanwhile are drawn again too, so that the process can exit between attempts.
      this.#targets.filter((each) => each === target || (!search && each.turn <= now())).forEach((each) => this.#schedule.drawTurn(each));
      this.#poll();
    }
  }

  /** Backs off. There is a session if the handshake has ended. */
  #failed(target: Target, error: unknown, session?: Session): void {
    if (!this.#search) return;
    const { start } = this.#search;
    const { spreadMs } = this.#sessions;
    target.backOff(now() - start > 2000 ? MAX_BACKOFF_MS : undefined);
    let pause = spreadMs * (session?.moved ? 0.5 : 2); // a load balancer may also lead to the named leader
    if (target.overloaded) pause += Math.random() * Math.min(Math.max(target.dialedAt - start, 0), 1000 + 3 * spreadMs);
    target.retryAt += this.#sessions.withinSlack(pause);
    this.config.observer.log("debug", () => `${target.host.address.name}: ${messageOf(error)}`);
    if (this.#hopeless()) this.#wake();
  }

  /** Makes a session of a connection that has completed the handshake. It throws unless the node leads. */
  async #use(session: Session, target: Target): Promise<void> {
    const search = this.#search;
    if (search && session.moved === undefined) await this.#compare(session.peer, search);
    this.closed.throwIfAborted();
    if (search && search === this.#search && session.moved === undefined) {
      this.#admit(session, target.host);
    } else if (!this.#sessions.keep(session) && session.peer?.id !== "") {
      target.declined = true;
    }
    if (session.moved === undefined) return;
    this.#follow(session);
    throw notLeader(session);
  }

  #expectation({ endpoint, referral }: Host): Expectation {
    const cluster = referral.cluster?.id ? referral.cluster : this.identity ?? referral.cluster;
    return { name: this.config.clusterName, cluster: endpoint ? undefined : cluster, allowVersion1: referral.allowVersion1 };
  }

  #follow(session: Session): void {
    const host = this.#learn(session);
    const news = this.#schedule.noteLeader(host);
    for (const target of host?.targets ?? []) {
      if (news || (!target.overloaded && !this.inFleet)) target.shortenBackoff();
    }
  }

  /** Returns the host that a redirect names. A version 1 node passes on the identity that was expected of it. */
  #learn({ address: { name }, peer, moved = "" }: Session): Host | undefined {
    let address: Address;
    try {
      address = parseAddress(moved);
    } catch {
      return undefined; // the other addresses are polled anyway
    }
    const from = this.#hosts.get(name);
    const host = this.#hosts.get(address.name) ?? this.#addHost(address, false);
    host.referral = peer
      ? { cluster: peer, allowVersion1: peer.oldest === 1 }
      : { cluster: from?.endpoint ? undefined : from?.referral.cluster, allowVersion1: !this.config.clusterName };
    return host;
  }

  /** Throws if the endpoints contradict the identity of a leader. */
  async #compare(peer: Identity | undefined, search: Search): Promise<void> {
    if (peer ? peer.id === this.identity?.id : (this.#sessions.latest?.peer?.oldest ?? 1) < 2) return;
    const endpoints = () => this.#targets.filter(({ host }) => host.endpoint);
    // Replacing a cluster ends all locks, so for that every endpoint gets a full attempt.
    const deadline = now() + (peer && this.identity ? MAX_BACKOFF_MS + this.config.connectTimeoutMs : AGREEMENT_MS);
    endpoints().filter(({ outcome }) => !outcome).forEach((target) => Object.assign(target, { retryAt: 0, turn: -Infinity }));
    this.#poll();
    while (search === this.#search && now() < deadline && endpoints().some(({ outcome }) => !outcome)) {
      await until(undefined, now() + 2);
    }
    if (search !== this.#search) return;
    const seen = endpoints().flatMap(({ host, outcome }): [string, Identity][] => (outcome?.peer?.id ? [[host.address.name, outcome.peer]] : []));
    for (const standby of this.#sessions.standbys) {
      if (peer && standby.peer?.id !== peer.id) standby.retire(); // its address may lead to the new cluster by now
    }
    checkAgreement(peer, this.identity, seen);
  }

  #admit(session: Session, host: Host): void {
    const { peer, error } = session;
    if (error) throw error;
    if (peer && this.identity && peer.id !== this.identity.id) this.#replace(this.identity, peer, host);
    this.#sessions.identity = peer ?? this.identity;
    this.#sessions.adopt(session);
  }

  #replace(previous: Identity, next: Identity, leader: Host): void {
    const reason = `the endpoints now belong to ${describe(next)}, which has replaced ${describe(previous)}`;
    // A cluster of the same name may have been recovered with its grants, and the next renewal tells.
    const renamed = next.name !== previous.name;
    if (renamed) this.#sessions.generation++;
    this.#sessions.closeAll(new Error(reason));
    for (const [name, host] of this.#hosts) {
      if (!host.endpoint && host !== leader) this.#hosts.delete(name);
    }
    this.config.observer.warn(reason);
    if (renamed) this.onReplaced(reason);
  }

  /** Reports whether every node has given an answer that more polling will not change. */
  #hopeless(): boolean {
    return this.#search !== undefined && this.#targets.map(({ outcome }) => outcome?.error).every((error) => error instanceof RefusedError ||
      (error instanceof WrongClusterError && !this.identity) ||
      (error instanceof WrongPortError && !this.#sessions.latest)); // after a session, it may be a proxy's report of an outage
  }

  /** Returns the error of a search that has failed, with each node's answer. */
  #explain(): Error {
    const polls = this.#search ? this.#targets.map(({ host, outcome }) => ({ host, error: outcome?.error })) : [];
    const answers = new Set(polls.map(({ host, error }) => `${host.address.name}: ${messageOf(error ?? "no answer yet")}`));
    const find = (kind: typeof RefusedError | typeof WrongClusterError) => polls.find(({ error }) => error instanceof kind);
    let Kind: new (message: string, options: ErrorOptions) => Error = UnavailableError;
    if (find(WrongClusterError)) Kind = WrongClusterError;
    else if (find(UnsupportedError)) Kind = UnsupportedError;
    else if (find(RefusedError) && this.#hopeless()) Kind = RefusedError;
    return new Kind(`no leader is available (${[...answers].join("; ") || "no node was tried in time"})`, { cause: polls[0]?.error });
  }
}

function notLeader({ moved }: Session): Error {
  return new Error(moved ? "not the leader" : "knows of no leader");
}
