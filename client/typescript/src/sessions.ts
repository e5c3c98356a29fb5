// The open sessions: the one with the leader, and a standby session with each other node, on which that node announces
// itself when it is elected. A leader change therefore needs no handshake.

import type { Finder } from "./discovery/finder";
import type { Identity } from "./identity";
import type { Observer } from "./observer";
import { PING_AFTER_MS, supersedes } from "./session";
import type { Session, Supervisor } from "./session";
import { ReplyOp } from "./wire";
import type { Reply } from "./wire";

const IDLE_PING_AFTER_MS = 6000;

export class Sessions implements Supervisor {
  /** The last identity with an ID that was accepted. */
  identity?: Identity;
  /** Increases when another cluster replaces the one at the endpoints. A token is valid in one generation only. */
  generation = 0;
  latest?: Session;
  #open: Session[] = [];

  constructor(private readonly observer: Observer, private readonly finder: Finder, private readonly onChange: Supervisor["changed"]) {}

  /** The session with the leader, if there is a usable one. */
  get leader(): Session | undefined {
    return this.latest?.usable ? this.latest : undefined;
  }

  /** Includes the draining sessions that still wait for replies. */
  get open(): readonly Session[] {
    return this.#open;
  }

  get live(): Session[] {
    return this.#open.filter((session) => session.live);
  }

  /** The sessions on which an announcement can be expected. */
  get standbys(): Session[] {
    return this.live.filter((session) => !session.promoted && !session.suspected);
  }

  /** The sessions whose silence is a reason to look for a leader. */
  get overdue(): Session[] {
    return this.live.filter((session) => session.suspected && (session.promoted || session.calls.length > 0));
  }

  get idleSilenceMs(): number {
    return this.standbys.length > 0 ? IDLE_PING_AFTER_MS : PING_AFTER_MS + 2 * this.finder.spreadMs;
  }

  served(): void {
    this.finder.served();
  }

  /** Uses a connection to a leader whose identity was accepted. */
  adopt(session: Session): void {
    this.#promote(session);
    this.#add(session);
    this.onChange(session);
  }

  /** Makes a connection its node's standby session, or closes it. */
  keepAsStandby(session: Session): void {
    const id = session.peer?.id;
    const eligible = session.live && session.subscribed && Boolean(id) && id === (this.identity?.id ?? id);
    const twin = this.live.find((other) => other.term.node === session.term.node && !other.suspected);
    if (eligible && !twin) {
      this.#add(session);
      this.changed(session);
    } else {
      session.drain();
    }
  }

  closeAll(cause: Error): void {
    for (const session of this.#open) session.close(cause);
  }

  changed(session: Session, view?: Reply): void {
    const { error, moved } = session;
    if (error) this.#open = this.#open.filter((other) => other !== session);
    if (view) this.#noteSpread(session);
    if (error || moved !== undefined) {
      this.#demote(session, error ?? new Error("the node no longer leads"));
    } else if (this.standbys.includes(session)) {
      // Only a search compares a new identity with the endpoints.
      if (session.peer?.id !== this.identity?.id) session.drain();
      else if (!this.leader || !supersedes(this.leader.term, session.term)) this.#promote(session);
    }
    const epoch = this.leader?.term.epoch;
    if (view?.op === ReplyOp.View && epoch && epoch < view.epoch) this.leader?.suspect(); // its answer shows whether it was elected again
    this.onChange(session, view);
  }

  #noteSpread(session: Session): void {
    if (session.subscribed && session.moved === undefined) this.finder.leaderView(session.spreadMs);
  }

  #add(session: Session): void {
    const twins = this.live.filter((other) => other.term.node === session.term.node);
    this.#open = [...this.#open, session];
    this.#noteSpread(session);
    session.supervisor = this;
    twins.forEach((twin) => twin.drain());
  }

  #promote(session: Session): void {
    const old = this.latest;
    const { name } = session.route.address;
    this.latest = session;
    session.promoted = true;
    session.generation = this.generation;
    if (old?.promoted && old !== session) {
      if (old.subscribed && supersedes(session.term, old.term)) {
        this.#demote(old, new Error(`${name} has become the leader`));
        if (old.calls.length > 0) old.ping(); // the node redirects them, or the session is closed once the ping is overdue
      } else {
        old.drain();
      }
    }
    this.#open.forEach((each) => each.checkHealthSoon());
    this.observer.log("info", () => `connected to the leader at ${name}`);
    this.observer.emit("connected", name);
  }

  #demote(session: Session, why: Error): void {
    if (!session.promoted) return;
    session.demote();
    this.observer.log("info", () => `disconnected from ${session.route.address.name}: ${why.message}`);
    this.observer.emit("disconnected", session.route.address.name, why);
  }
}
