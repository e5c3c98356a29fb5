// One connection: pipelining, the line between unsent and possibly sent, and detection of an unresponsive node.

import type { Address, Security } from "./config";
import type { Target } from "./discovery/addresses";
import { messageOf, refusal } from "./errors";
import { Exchange } from "./exchange";
import type { Build } from "./exchange";
import type { Identity } from "./identity";
import { Buffer, isIP, loadTls, Socket } from "./node";
import { freshOwners, nextOwner } from "./owner";
import { afterMicrotasks } from "./realtime";
import { at, now } from "./time";
import type { Cancel } from "./time";
import { answers, Decoder, encode, MEMBERS_OWNER, PROBE_OWNER, ReplyOp, RequestOp, STANDBY_OWNER, waitsForKey, WrongPortError } from "./wire";
import type { Reply } from "./wire";

export const PING_AFTER_MS = 250;
/** A ping is overdue after this time plus two round trips, but no later than the maximum. */
const MIN_PING_TIMEOUT_MS = 100;
const MAX_PING_TIMEOUT_MS = 1000;
/** The patience with a leader that is too old to identify itself, because its followers would have to be polled. */
const LEGACY_PING_TIMEOUT_MS = 750;
/** The time for a pong if another address leads and either node is too old to identify itself. */
const REPLACED_TIMEOUT_MS = 1250;
const DEAD_TIMEOUT_MS = 5000;
const PING_FIRST_AFTER_MS = 1000;
/** TCP keepalive holds an idle session open through a NAT, and finds a dead one. */
const KEEPALIVE_MS = 5000;

/** What a session has dialed. */
export type Route = Readonly<{ target: Target; address: Address; ip: string }>;

/** A node's process, and the latest epoch in which it has led. Both are 0 if it is too old to tell. */
export interface Term {
  readonly epoch: bigint;
  readonly node: bigint;
}

/** The epoch alone would not do: a node can be elected again while a session with it stays open. */
export function supersedes(next: Term, old: Term): boolean {
  return old.epoch > 0n && next.epoch > old.epoch && next.node !== old.node;
}

/** What a session needs to know about the others. */
export interface Supervisor {
  /** The latest session with a leader, even if it has ended. */
  readonly latest?: Session;
  /** How long the leader may be silent while all calls wait for keys. */
  readonly idleSilenceMs: number;
  /** Is called when the session ends, its health changes or members are listed, and with each `V` and the leader's first `M`. */
  changed(session: Session, view?: Reply): void;
  /** Is called when a session with a new leader first answers a call without a redirect. */
  served(): void;
}

export class Session {
  /** What the node presented; undefined on a version 1 session. */
  peer?: Identity;
  /** The cluster's generation when the session was admitted. */
  generation = 0;
  /** Why the session has ended. */
  error?: Error;
  /** The code of the refusal that ended the session. */
  refusalCode?: number;
  /** Set while the node has left a ping or a request unanswered for too long. */
  silentSince?: number;
  /** Of the hello or a recent ping, whichever was slower. */
  roundTrip = 0;
  term: Term = { epoch: 0n, node: 0n };
  /** The leader's address or "", unless this node leads. */
  moved?: string;
  /** The voters that the node has listed, until the cluster takes them. They can arrive before the session is accepted. */
  members?: string[];
  /** The reason for B replies, from the latest notice. */
  #busyCause?: string;
  /** Whether the node keeps the session open as a follower, and announces leaders. */
  subscribed = false;
  /** Whether it is a session with the leader, as opposed to a standby session. */
  promoted = false;
  spreadMs = 0;
  lastRead = now();
  /** Set after the handshake. From then on the session checks the node's health. */
  supervisor?: Supervisor;
  /** Resolves when the TCP connection is established or has failed. */
  readonly connected: Promise<void>;
  /** Resolves when TLS is established too, or has failed. */
  readonly opened: Promise<void>;

  readonly #tcp = new Socket();
  #stream = this.#tcp;
  readonly #decoder = new Decoder();
  readonly #outbox = new Set<Exchange>();
  readonly #acquires = new WeakSet<Exchange>();
  readonly #pending = new Map<bigint, Exchange>();
  #flushDue = false;
  #draining = false;
  #answered = false;
  /** Whether nothing has arrived since the latest request. */
  #expectsReply = false;
  #busySince = 0;
  #ping?: Exchange;
  /** When the first ping since the latest reply was due. */
  #pingAt?: number;
  /** Whether acquires are held back until the next pong. */
  #awaitsPong = false;
  #cancelCheck?: Cancel;

  constructor(readonly route: Route, security: Security | undefined) {
    const { address, ip } = route;
    this.connected = new Promise((resolve) => {
      this.#tcp.on("close", resolve).on("connect", resolve);
    });
    this.opened = new Promise((resolve) => {
      this.#tcp.on("error", (error) => this.close(error)).on("close", resolve).on("connect", () => {
        if (security) {
          const host = security.servername ?? address.host;
          this.#stream = loadTls().connect({
            socket: this.#tcp, host, servername: isIP(host) ? undefined : host,
            secureContext: security.secureContext, rejectUnauthorized: true,
          }).on("error", (error) => this.close(error)).on("secureConnect", resolve).unref();
        } else {
          resolve();
        }
        const hangUp = () => this.close(new Error("the server closed the connection"));
        this.#stream.on("data", (data) => this.#read(data)).on("drain", () => this.#flush()).on("end", hangUp).on("close", hangUp);
      });
    });
    this.#tcp.connect({ host: ip, port: address.port }).setNoDelay(true).setKeepAlive(true, KEEPALIVE_MS).unref();
  }

  /** Whether new requests may be sent. */
  get usable(): boolean {
    return this.live && this.promoted && !this.suspected;
  }

  get connecting(): boolean {
    return this.#tcp.connecting;
  }

  get suspected(): boolean {
    return this.silentSince !== undefined;
  }

  get pinged(): boolean {
    return this.#pingAt !== undefined;
  }

  get broken(): boolean {
    return this.error !== undefined && !this.#draining;
  }

  get live(): boolean {
    return !this.error && !this.#draining;
  }

  /** The unanswered requests other than health checks, including those that are held back. */
  get calls(): Exchange[] {
    return [...this.#pending.values(), ...this.#outbox].filter((exchange) => exchange !== this.#ping);
  }

  /** Queues a request. The requests of one turn of the event loop share a write. */
  send(build: Build, owner = nextOwner()): Exchange {
    const exchange = new Exchange(this, build, owner);
    if (this.error) {
      exchange.settle({ op: "unsent" });
      return exchange;
    }
    this.#outbox.add(exchange);
    this.#flushSoon();
    return exchange;
  }

  /** Like send, but an idle session must answer a ping first, because an acquire cannot be retried. */
  sendAcquire(build: Build, owner: bigint, sendDeadline: number): Exchange {
    // The ping could use up a short wait, and could not become overdue within it.
    if (sendDeadline - now() <= MIN_PING_TIMEOUT_MS) return this.send(build, owner);
    if (now() - this.lastRead > PING_FIRST_AFTER_MS) {
      this.#awaitsPong = true;
      this.ping();
    }
    const exchange = this.send(build, owner);
    this.#acquires.add(exchange);
    return exchange;
  }

  /** Drops a request if it has not been written yet. */
  withdraw(exchange: Exchange): void {
    if (this.#outbox.delete(exchange)) exchange.settle({ op: "unsent" });
  }

  /** Asks the server to end an acquire or a watch that is still unanswered. */
  cancel(exchange: Exchange): void {
    if (this.#pending.get(exchange.owner) === exchange) this.#stream.write(encode({ op: RequestOp.Cancel }, exchange.owner));
  }

  /** Makes the client look for another leader until this one is heard from again. */
  suspect(): void {
    if (!this.live || this.suspected) return;
    this.ping();
    this.silentSince = now();
    this.supervisor?.changed(this);
  }

  /** Makes it a standby session, which still reads the outstanding replies. */
  demote(): void {
    this.promoted = false;
    this.#answered = false;
    this.#awaitsPong = false;
    this.calls.forEach((exchange) => this.withdraw(exchange));
  }

  ping(): void {
    this.#pingAt ??= now();
    const probe = this.subscribed && !this.promoted; // a pong would not give the epoch
    if (!this.#ping || this.#ping.outcome) this.#ping = this.send(() => ({ op: RequestOp.Ping }), probe ? PROBE_OWNER : undefined);
  }

  checkHealthSoon(): void {
    this.#scheduleCheck(now());
  }

  /** Sends no new requests, and closes once the outstanding ones are answered. */
  drain(): void {
    this.#draining = true;
    for (const exchange of this.#outbox) this.withdraw(exchange);
    if (this.#pending.size === 0) this.close(new Error("the session is no longer needed"));
  }

  close(cause: Error): void {
    if (this.error) return;
    this.error = cause;
    this.#cancelCheck?.();
    // A reset discards what the kernel has not delivered yet, so that no request arrives after it was given up.
    if (this.#pending.size > 0 && !this.#tcp.connecting) this.#tcp.resetAndDestroy();
    this.#stream.destroy();
    for (const exchange of this.#outbox) this.withdraw(exchange);
    for (const exchange of this.#pending.values()) exchange.settle({ op: "unknown", cause });
    this.#pending.clear();
    this.supervisor?.changed(this);
  }

  #flushSoon(): void {
    if (this.#flushDue) return;
    this.#flushDue = true;
    afterMicrotasks(() => this.#flush());
  }

  #flush(): void {
    this.#flushDue = false;
    if (this.error || this.#stream.writableNeedDrain) return;
    const due = [...this.#outbox].filter((exchange) => !this.#awaitsPong || !this.#acquires.has(exchange));
    const owners = freshOwners(due.filter(({ owner }) => owner === 0n).length);
    const time = now();
    const frames: Uint8Array[] = [];
    for (const exchange of due) {
      this.#outbox.delete(exchange);
      exchange.request = exchange.build(time);
      if (!exchange.request) {
        exchange.settle({ op: "unsent" });
        continue;
      }
      exchange.owner ||= owners.pop() as bigint;
      exchange.sentAt = time;
      if (!this.#expectsReply && (!exchange.toleratesDelay || this.#pending.size === 0)) this.#busySince = time;
      this.#expectsReply ||= !exchange.toleratesDelay;
      this.#pending.set(exchange.owner, exchange);
      frames.push(encode(exchange.request, exchange.owner));
    }
    if (!frames[0]) return;
    this.#stream.write(frames.length === 1 ? frames[0] : Buffer.concat(frames));
    if (this.supervisor && !this.#cancelCheck) this.#scheduleCheck(time + MIN_PING_TIMEOUT_MS);
  }

  #read(data: Uint8Array): void {
    try {
      this.#decoder.push(data, (reply) => this.#dispatch(reply));
    } catch (cause) {
      this.close(cause instanceof WrongPortError ? cause : new Error(`invalid reply: ${messageOf(cause)}`, { cause }));
    }
    if (this.#draining) this.drain();
  }

  #dispatch(reply: Reply): void {
    if (reply.op === ReplyOp.View && reply.owner === MEMBERS_OWNER) {
      this.members = reply.address.split(" ");
      this.supervisor?.changed(this);
      return;
    }

    const exchange = this.#pending.get(reply.owner);
    if (!exchange?.request) {
      if (reply.op === ReplyOp.Refused && reply.owner === 0n) {
        this.refusalCode = reply.code;
        this.close(refusal("connect", reply));
      }
      if (reply.op === ReplyOp.Refused && reply.owner === STANDBY_OWNER) this.#busyCause = reply.text;
      if (reply.op === ReplyOp.View && this.subscribed) this.#receive(reply, now());
      return;
    }
    if (!answers(reply, exchange.request)) throw new Error(`${reply.op} does not answer ${exchange.request.op}`);
    this.#pending.delete(reply.owner);
    if (reply.op === ReplyOp.Busy) reply.reason = this.#busyCause;
    exchange.settle(reply);
    const answeredAtOnce = reply.op === ReplyOp.HelloOk || reply.op === ReplyOp.Welcome || reply.op === ReplyOp.Pong;
    if (answeredAtOnce) this.roundTrip = Math.max(exchange.settledAt - exchange.sentAt, this.roundTrip / 2);
    if (exchange.request.op === RequestOp.Ping && this.#awaitsPong) {
      this.#awaitsPong = false;
      this.#flushSoon();
    }
    if (this.promoted && !this.#answered && exchange !== this.#ping && reply.op !== ReplyOp.Moved) {
      this.#answered = true;
      this.supervisor?.served();
    }
    this.#receive(reply, exchange.settledAt);
  }

  /** Records what a reply says about the node. */
  #receive(reply: Reply, time: number): void {
    const recovered = this.suspected;
    const isView = reply.op === ReplyOp.View || (reply.op === ReplyOp.Moved && this.moved === undefined);
    this.lastRead = time;
    this.#expectsReply = false;
    this.#pingAt = this.silentSince = undefined;
    if (reply.op === ReplyOp.Leader) {
      this.term = reply;
    } else if (reply.op === ReplyOp.Moved) {
      this.moved = reply.address;
      this.#draining ||= !this.subscribed;
    } else if (reply.op === ReplyOp.View) {
      this.subscribed = true;
      this.spreadMs = reply.spreadMs;
      this.moved = reply.leads ? undefined : reply.address;
      this.term = { epoch: reply.leads ? reply.epoch : this.term.epoch, node: reply.node };
      this.peer &&= { ...this.peer, oldest: reply.oldest };
    }
    if (isView || recovered) this.supervisor?.changed(this, isView ? reply : undefined);
  }

  get #allowedSilence(): number {
    if (this.#expectsReply || !this.usable || !this.supervisor) return PING_AFTER_MS;
    for (const { request, toleratesDelay } of this.#pending.values()) {
      if (request && !toleratesDelay && !waitsForKey(request)) return PING_AFTER_MS;
    }
    return this.supervisor.idleSilenceMs;
  }

  get #pingTimeout(): number {
    return this.term.epoch ? Math.min(MIN_PING_TIMEOUT_MS + 2 * this.roundTrip, MAX_PING_TIMEOUT_MS) : LEGACY_PING_TIMEOUT_MS;
  }

  /** How long a ping may stay unanswered. That is short only on evidence that another node leads. */
  get #closeAfter(): number {
    const next = this.supervisor?.latest;
    if (!this.promoted && this.calls.length === 0) return DEAD_TIMEOUT_MS;
    if (!next || next === this) return DEAD_TIMEOUT_MS;
    if (next.term.epoch && this.term.epoch) return supersedes(next.term, this.term) ? this.#pingTimeout : DEAD_TIMEOUT_MS;
    return next.route.ip !== this.route.ip || next.route.address.port !== this.route.address.port ? REPLACED_TIMEOUT_MS : DEAD_TIMEOUT_MS;
  }

  #scheduleCheck(time: number): void {
    this.#cancelCheck?.();
    this.#cancelCheck = at(time, (polledAt) => this.#checkHealth(polledAt));
  }

  #checkHealth(time: number): void {
    this.#cancelCheck = undefined;
    if (this.#pending.size === 0) return;
    const pingDueAt = Math.max(this.lastRead, this.#busySince) + this.#allowedSilence;
    if (time >= pingDueAt) this.ping();
    const unanswered = time - (this.#pingAt ?? time);
    if (unanswered >= this.#closeAfter) {
      this.close(new Error(`${this.route.address.name} stopped responding`));
      return;
    }
    if (unanswered >= this.#pingTimeout) {
      this.suspect();
      const successor = this.supervisor?.latest; // it keeps the search from running, and may be idle
      if (successor?.usable && this.calls.length > 0 && time >= successor.lastRead + PING_AFTER_MS) successor.ping();
    }
    // No further ahead than a ping can become overdue, so that a reply or another ping need not move the timer.
    const next = this.#pingAt === undefined ? pingDueAt : this.#pingAt + this.#pingTimeout;
    this.#scheduleCheck(Math.min(next > time ? next : Infinity, time + MIN_PING_TIMEOUT_MS));
  }
}
