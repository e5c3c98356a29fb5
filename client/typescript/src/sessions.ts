// The open sessions: the one with the leader, and a standby session with each other node, on which that node announces
// itself when it is elected. A leader change therefore needs no handshake.

import type { Finder } from "./discovery/finder";
import { PING_AFTER_MS } from "./health";
import type { Identity } from "./identity";
import type { Observer } from "./observer";
import type { Session, Supervisor } from "./session";
import { supersedes } from "./term";
import { ReplyOp } from "./wire";
import type { Reply } from "./wire";

/** Replaces PING_AFTER_MS while all calls wait for keys, and a standby session would announce another leader. */
const IDLE_PING_AFTER_MS = 6000;

export class Sessions implements Supervisor {
  /** The last identity with an ID that was accepted. */
  identity?: Identity;
  /** Increases when another cluster replaces the one at the endpoints. A token is valid in one generation only. */
  generation = 0;
  /** The latest session with a leader, even if it has ended. */
  latest?: Session;
  /** It is replaced and never modified, because a session may end during a loop over it. */
  #open: Session[] = [];

  constructor(
    private readonly observer: Observer,
    private readonly finder: Finder,
    private readonly onChange: Supervisor["changed"],
  ) {}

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
    const isNeeded = (session: Session) => session.promoted || session.calls.length > 0;
    return this.live.filter((session) => session.suspected && isNeeded(session));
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
    const { id } = session.peer;
    // Before a cluster is accepted, any ID will do. It is compared when the node announces that it leads.
    const idFits = this.identity ? id === this.identity.id : Boolean(id);
    const eligible = session.live && session.subscribed && idFits;
    const redundant = this.#atSameNode(session).some((other) => !other.suspected);

    if (eligible && !redundant) {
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
    const { error, leads } = session;
    if (error) this.#open = this.#open.filter((other) => other !== session);
    if (view) this.#recordSpread(session);

    if (error || !leads) this.#demote(session, error ?? new Error("the node no longer leads"));
    else if (this.standbys.includes(session)) this.#receiveLeadership(session);

    // The node may know of a later epoch than that of the client's leader.
    const { leader } = this;
    const leaderIsBehind = leader !== undefined && view?.op === ReplyOp.View && leader.term.epoch < view.epoch;
    if (leaderIsBehind) leader.suspect(); // its answer shows whether it was elected again

    this.onChange(session, view);
  }

  /** Handles the news that the node of a standby session leads. */
  #receiveLeadership(session: Session): void {
    if (session.peer.id !== this.identity?.id) {
      session.drain(); // only a search compares a new identity with the endpoints
      return;
    }

    const hasLaterLeader = this.leader !== undefined && supersedes(this.leader.term, session.term);
    if (!hasLaterLeader) this.#promote(session);
  }

  #recordSpread(session: Session): void {
    if (session.subscribed && session.leads) this.finder.leaderView(session.spreadMs);
  }

  #atSameNode(session: Session): Session[] {
    return this.live.filter((other) => other.term.node === session.term.node);
  }

  /** Adds a session in place of any other with the same node. */
  #add(session: Session): void {
    const replaced = this.#atSameNode(session);
    this.#open = [...this.#open, session];
    this.#recordSpread(session);
    session.supervisor = this;
    for (const other of replaced) other.drain();
  }

  /** Lets the session carry calls, and moves new calls away from the previous leader. */
  #promote(session: Session): void {
    const old = this.latest;
    const { name } = session.route.address;
    this.latest = session;
    session.promoted = true;
    session.generation = this.generation;

    if (old?.promoted && old !== session) {
      const canStandBy = old.subscribed && supersedes(session.term, old.term);
      if (canStandBy) {
        this.#demote(old, new Error(`${name} has become the leader`));
        // The node redirects its calls, or the session is closed once the ping is overdue.
        if (old.calls.length > 0) old.ping();
      } else {
        old.drain();
      }
    }
    // This session may be the evidence that the node of a silent one was deposed.
    for (const each of this.#open) each.health.checkSoon();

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
