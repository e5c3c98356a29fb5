// The requests on one connection: pipelining, the line between unsent and possibly sent, and what the replies say about
// the node.

import type { Address } from "./address";
import type { Security } from "./config";
import { Connection } from "./connection";
import type { Target } from "./discovery/addresses";
import { messageOf, refusal } from "./errors";
import { Exchange } from "./exchange";
import type { Build } from "./exchange";
import { Health, MIN_PING_TIMEOUT_MS } from "./health";
import { NO_IDENTITY } from "./identity";
import { Buffer } from "./node";
import { freshOwners, nextOwner } from "./owner";
import { afterMicrotasks } from "./realtime";
import type { Term } from "./term";
import { now } from "./time";
import {
  answers, Decoder, encode, MEMBERS_OWNER, PROBE_OWNER, ReplyOp, RequestOp, STANDBY_OWNER, WrongPortError,
} from "./wire";
import type { Reply, ViewReply } from "./wire";

/** The silence after which an acquire is held back until the node answers a ping. */
const PING_FIRST_AFTER_MS = 1000;

/** What a session has dialed. */
export type Route = Readonly<{ target: Target; address: Address; ip: string }>;

/** What a session needs to know about the others. */
export interface Supervisor {
  /** The latest session with a leader, even if it has ended. */
  readonly latest?: Session;
  /** How long the leader may be silent while all calls wait for keys. */
  readonly idleSilenceMs: number;
  /**
   * Is called when the session ends, its health changes or members are listed. It is also called with the reply for
   * each view, and for a leader's first redirect.
   */
  changed(session: Session, view?: Reply): void;
  /** Is called when a session with a new leader first answers a call without a redirect. */
  served(): void;
}

export class Session {
  /** What the node has presented in its welcome. */
  peer = NO_IDENTITY;
  /** The cluster's generation when the session was admitted. */
  generation = 0;
  /** Why the session has ended. */
  error?: Error;
  /** The code of the refusal that ended the session. */
  refusalCode?: number;
  term: Term = { epoch: 0n, node: 0n };
  /** Set while the node does not lead. It is empty if the node knows of no leader. */
  leaderAddress?: string;
  /** The voters that the node has listed, until the connector takes them. They can arrive during the handshake. */
  members?: string[];
  /** Whether the node keeps the session open as a follower, and announces leaders. */
  subscribed = false;
  /** Whether it is a session with the leader, as opposed to a standby session. */
  promoted = false;
  /** From the latest view. See Finder.spreadMs. */
  spreadMs = 0;
  /** Set after the handshake. From then on the session checks the node's health. */
  supervisor?: Supervisor;
  readonly connection: Connection;
  readonly health: Health;

  readonly #decoder = new Decoder();
  /** The requests that are definitely unsent, oldest first. */
  readonly #outbox = new Set<Exchange>();
  /** The requests that are possibly sent and unanswered, by owner. */
  readonly #pending = new Map<bigint, Exchange>();
  /** The acquires that stay in the outbox while #awaitsPong is set. */
  readonly #needPong = new WeakSet<Exchange>();
  #awaitsPong = false;
  /** The latest ping of the health check. */
  #ping?: Exchange;
  #flushDue = false;
  #draining = false;
  /** Whether a call has been answered without a redirect since the session was promoted. */
  #answered = false;
  /** The cause of Busy replies, from the latest notice. */
  #busyCause?: string;

  constructor(readonly route: Route, security: Security | undefined) {
    this.health = new Health(this, this.#pending);
    this.connection = new Connection(route.address, route.ip, security, {
      data: (data) => this.#read(data),
      writable: () => this.#flush(),
      failed: (error) => this.close(error),
    });
  }

  /** Whether new requests may be sent. */
  get usable(): boolean {
    return this.live && this.promoted && !this.suspected;
  }

  /** Whether the node leads, by its own latest account. It is meaningful after the handshake. */
  get leads(): boolean {
    return this.leaderAddress === undefined;
  }

  /** Whether a reply is overdue. */
  get suspected(): boolean {
    return this.health.suspectedAt !== undefined;
  }

  /** Whether it has ended although the client meant to keep it. */
  get broken(): boolean {
    return this.error !== undefined && !this.#draining;
  }

  /** Whether it is open, and the client means to keep it. */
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

    if (now() - this.health.lastRead > PING_FIRST_AFTER_MS) {
      this.#awaitsPong = true;
      this.ping();
    }
    const exchange = this.send(build, owner);
    this.#needPong.add(exchange);
    return exchange;
  }

  /** Drops a request if it has not been written yet. */
  withdraw(exchange: Exchange): void {
    if (this.#outbox.delete(exchange)) exchange.settle({ op: "unsent" });
  }

  /** Asks the server to end an acquire or a watch that is still unanswered. */
  cancel(exchange: Exchange): void {
    if (this.#pending.get(exchange.owner) !== exchange) return;
    this.connection.write(encode({ op: RequestOp.Cancel }, exchange.owner));
  }

  /** Makes the client look for another leader until this one is heard from again. */
  suspect(): void {
    if (!this.live || this.suspected) return;

    this.ping();
    this.health.suspectedAt = now();
    this.supervisor?.changed(this);
  }

  /** Makes it a standby session, which still reads the outstanding replies. */
  demote(): void {
    this.promoted = false;
    this.#answered = false;
    this.#awaitsPong = false;
    this.calls.forEach((exchange) => this.withdraw(exchange));
  }

  /** Sends a ping, unless one is in flight. */
  ping(): void {
    this.health.recordPing();
    if (this.#ping && !this.#ping.outcome) return;

    const standby = this.subscribed && !this.promoted;
    const owner = standby ? PROBE_OWNER : nextOwner(); // a pong would not give the epoch
    this.#ping = this.send(() => ({ op: RequestOp.Ping }), owner);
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
    this.health.stop();

    // Without a reset, a request could still arrive after it was given up (rule close-session).
    if (this.#pending.size > 0) this.connection.reset();
    else this.connection.close();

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
    // Under backpressure the requests stay in the outbox, where they can still be withdrawn.
    if (this.error || this.connection.hasBackpressure) return;

    const isHeldBack = (exchange: Exchange) => this.#awaitsPong && this.#needPong.has(exchange);
    const due = [...this.#outbox].filter((exchange) => !isHeldBack(exchange));
    const ownerless = due.filter(({ owner }) => owner === 0n);
    const owners = freshOwners(ownerless.length); // one read from the kernel serves the whole batch

    const time = now();
    const frames: Uint8Array[] = [];
    for (const exchange of due) {
      this.#outbox.delete(exchange);
      exchange.request = exchange.build(time);
      if (!exchange.request) {
        exchange.settle({ op: "unsent" });
        continue;
      }

      // From here on the request is possibly sent.
      exchange.owner ||= owners.pop() as bigint;
      exchange.sentAt = time;
      this.health.recordWrite(exchange);
      this.#pending.set(exchange.owner, exchange);
      frames.push(encode(exchange.request, exchange.owner));
    }
    if (!frames[0]) return;

    this.connection.write(frames.length === 1 ? frames[0] : Buffer.concat(frames));
    if (this.supervisor) this.health.start(time); // until then the handshake has its own time limits
  }

  #read(data: Uint8Array): void {
    try {
      this.#decoder.push(data, (reply) => this.#dispatch(reply));
    } catch (cause) {
      this.close(cause instanceof WrongPortError ? cause : new Error(`invalid reply: ${messageOf(cause)}`, { cause }));
    }
    if (this.#draining) this.drain(); // closes the session if that was its last reply
  }

  #dispatch(reply: Reply): void {
    if (reply.op === ReplyOp.View && reply.owner === MEMBERS_OWNER) {
      this.members = reply.address.split(" ");
      this.supervisor?.changed(this);
      return;
    }

    const exchange = this.#pending.get(reply.owner);
    if (!exchange?.request) {
      this.#receiveUnsolicited(reply);
      return;
    }
    if (!answers(reply, exchange.request)) throw new Error(`${reply.op} does not answer ${exchange.request.op}`);

    this.#pending.delete(reply.owner);
    if (reply.op === ReplyOp.Busy) reply.reason = this.#busyCause;
    exchange.settle(reply);

    const answeredAtOnce = reply.op === ReplyOp.Welcome || reply.op === ReplyOp.Pong;
    if (answeredAtOnce) this.health.recordRoundTrip(exchange);
    if (this.#awaitsPong && exchange.request.op === RequestOp.Ping) {
      this.#awaitsPong = false;
      this.#flushSoon();
    }

    const servedCall = this.promoted && exchange !== this.#ping && reply.op !== ReplyOp.Moved;
    if (servedCall && !this.#answered) {
      this.#answered = true;
      this.supervisor?.served();
    }
    this.#receive(reply, exchange.settledAt);
  }

  /** Handles an announcement, a notice or the refusal of the whole session, and ignores any other reply. */
  #receiveUnsolicited(reply: Reply): void {
    if (reply.op === ReplyOp.View && this.subscribed) {
      this.#receive(reply, now());
    } else if (reply.op === ReplyOp.Refused && reply.owner === STANDBY_OWNER) {
      this.#busyCause = reply.text;
    } else if (reply.op === ReplyOp.Refused && reply.owner === 0n) {
      this.refusalCode = reply.code;
      this.close(refusal("connect", reply));
    }
  }

  /** Records what a reply says about the node. */
  #receive(reply: Reply, time: number): void {
    const recovered = this.suspected;
    // A deposed leader redirects each of its requests, and only the first redirect is news.
    const deposed = reply.op === ReplyOp.Moved && this.leads;
    this.health.recordRead(time);

    if (reply.op === ReplyOp.Leader) {
      this.term = reply;
    } else if (reply.op === ReplyOp.Moved) {
      this.leaderAddress = reply.address;
      if (!this.subscribed) this.#draining = true; // it cannot become a standby session
    } else if (reply.op === ReplyOp.View) {
      this.#receiveView(reply);
    }

    if (reply.op === ReplyOp.View || deposed) this.supervisor?.changed(this, reply);
    else if (recovered) this.supervisor?.changed(this);
  }

  #receiveView(view: ViewReply): void {
    this.subscribed = true;
    this.spreadMs = view.spreadMs;
    this.leaderAddress = view.leads ? undefined : view.address;
    // A follower keeps the epoch in which it last led, so that its successor's term supersedes it.
    this.term = { epoch: view.leads ? view.epoch : this.term.epoch, node: view.node };
  }
}
