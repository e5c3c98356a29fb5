// The open sessions: the one with the leader, and a standby session with each other node, on which that node announces
// itself when it is elected. A leader change therefore needs no handshake.

import type { Identity } from "./identity";
import type { Observer } from "./observer";
import { PING_AFTER_MS, supersedes } from "./session";
import type { Session, Supervisor } from "./session";
import { now } from "./time";
import { STANDBY_OWNER } from "./wire";
import type { Reply } from "./wire";

const IDLE_PING_AFTER_MS = 6000;
const MAX_SPREAD_MS = 2000;
/** For which the spread is not lowered after a session has ended: a restarted node has not seen the whole fleet yet. */
const SPREAD_MEMORY_MS = 60_000;

export class Sessions implements Supervisor {
  /** The last identity with an ID that was accepted. */
  identity?: Identity;
  /** Increases when another cluster replaces the one at the endpoints. A token is valid in one generation only. */
  generation = 0;
  latest?: Session;
  /** How long the nodes take to announce a leader. It is 0 unless they have hundreds of clients. */
  spreadMs = 0;
  /** Whether a node has accepted a subscription, so that standby sessions are possible. */
  subscribed = false;
  /** Counts the changes of the sessions and of the leader. */
  changes = 0;
  /** Nothing is dialed before it. */
  returnAt = -Infinity;
  #open: Session[] = [];
  #lostAt = -Infinity;
  #lostNode = 0n;

  constructor(
    private readonly observer: Observer, private readonly onChange: Supervisor["changed"], private readonly leaseEnd: () => number,
  ) {}

  /** The session with the leader, if there is a usable one. */
  get leader(): Session | undefined {
    return this.latest?.usable ? this.latest : undefined;
  }

  get live(): Session[] {
    return this.#open.filter((session) => session.live);
  }

  /** The sessions on which an announcement can be expected. */
  get standbys(): Session[] {
    return this.live.filter((session) => !session.promoted && !session.suspect);
  }

  /** The sessions whose silence is a reason to look for a leader. */
  get overdue(): Session[] {
    return this.live.filter((session) => session.suspect && (session.promoted || session.calls.length > 0));
  }

  get idleSilenceMs(): number {
    return this.standbys.length > 0 ? IDLE_PING_AFTER_MS : PING_AFTER_MS + 2 * this.spreadMs;
  }

  /** Limits a pause to a third of the shortest time that a lease has left. */
  withinSlack(pauseMs: number): number {
    return pauseMs && Math.min(pauseMs, Math.max(this.leaseEnd() - now(), 0) / 3);
  }

  /** Brings `returnAt` forward for a call, because perhaps only this client's connections were reset. */
  returnBefore(deadline: number): void {
    const limit = (deadline - now()) * 2 / 3;
    if (this.returnAt - now() > limit) this.returnAt = now() + Math.random() * limit;
  }

  /** Uses a connection to a leader whose identity was accepted. */
  adopt(session: Session): void {
    this.#promote(session);
    this.#add(session);
    this.onChange(session);
  }

  /** Makes a connection its node's standby session, or closes it. Returns whether the node now has a session. */
  keep(session: Session): boolean {
    const id = session.peer?.id;
    const eligible = session.live && session.subscribed && Boolean(id) && id === (this.identity?.id ?? id);
    const twin = this.live.find((other) => other.term.node === session.term.node && !other.suspect);
    if (eligible && !twin) {
      this.#add(session);
      this.changed(session);
    } else {
      if (eligible) session.routes.forEach((route) => twin?.routes.add(route));
      session.retire();
    }
    return eligible;
  }

  closeAll(cause: Error): void {
    for (const session of this.#open) session.close(cause);
  }

  changed(session: Session, view?: Reply): void {
    const { error, moved } = session;
    if (error) {
      this.#open = this.#open.filter((other) => other !== session);
      if (this.#open.length === 0 && now() - this.#lostAt < this.spreadMs && session.term.node !== this.#lostNode) {
        this.returnAt = now() + Math.random() * 2 * this.withinSlack(4 * this.spreadMs); // the whole fleet is about to dial
      }
      this.changes++;
      this.#lostAt = now();
      this.#lostNode = session.term.node;
    }
    if (view?.op === "V") {
      if (view.leads && view.owner === STANDBY_OWNER && now() - this.#lostAt > SPREAD_MEMORY_MS) this.spreadMs = 0;
      this.#noteSpread(session);
    }
    if (error || moved !== undefined) {
      this.#demote(session, error ?? new Error("the node no longer leads"));
    } else if (this.standbys.includes(session)) {
      // Only a search compares a new identity with the endpoints.
      if (session.peer?.id !== this.identity?.id) session.retire();
      else if (!this.leader || !supersedes(this.leader.term, session.term)) this.#promote(session);
    }
    if (view?.op === "V" && this.leader && this.leader.term.epoch < view.epoch) this.leader.ping();
    this.onChange(session, view);
  }

  #noteSpread(session: Session): void {
    this.spreadMs = Math.max(this.spreadMs, Math.min(session.spreadMs, MAX_SPREAD_MS));
  }

  #add(session: Session): void {
    const twins = this.live.filter((other) => other.term.node === session.term.node);
    this.#open = [...this.#open, session];
    this.#noteSpread(session);
    this.subscribed ||= session.subscribed;
    this.changes++;
    session.supervisor = this;
    twins.forEach((twin) => twin.retire());
  }

  #promote(session: Session): void {
    const old = this.latest;
    const { name } = session.address;
    this.latest = session;
    this.changes++;
    session.promoted = true;
    session.generation = this.generation;
    if (old?.promoted && old !== session) {
      if (old.subscribed && supersedes(session.term, old.term)) {
        this.#demote(old, new Error(`${name} has become the leader`));
        if (old.calls.length > 0) old.ping(); // the node redirects them, or the session is closed once the ping is overdue
      } else {
        old.retire();
      }
    }
    this.#open.forEach((each) => each.checkHealthSoon());
    this.observer.log("info", () => `connected to the leader at ${name}`);
    this.observer.emit("connected", name);
  }

  #demote(session: Session, why: Error): void {
    if (!session.promoted) return;
    session.demote();
    this.observer.log("info", () => `disconnected from ${session.address.name}: ${why.message}`);
    this.observer.emit("disconnected", session.address.name, why);
  }
}
