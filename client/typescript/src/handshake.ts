// Connecting to one node: version negotiation, identity, secret and the ping that finds out whether it leads.

import type { Config } from "./config";
import { refusal } from "./errors";
import type { Exchange } from "./exchange";
import { checkIdentity } from "./identity";
import type { Expectation } from "./identity";
import { Session } from "./session";
import type { Route } from "./session";
import { at, now, onAbort } from "./time";
import { PROBE_OWNER, RefusalCode, ReplyOp, RequestOp, STANDBY_OWNER } from "./wire";
import type { Reply } from "./wire";

/** The bits of a probe's owner that carry the epoch of a silent leader. */
const PROBE_EPOCH_MASK = 0xffffn;

/** One attempt to connect to a node. */
export class Handshake {
  /** The latest connection. */
  session?: Session;

  constructor(
    private readonly config: Config,
    private readonly route: Route,
    private readonly expected: Expectation,
    private readonly signal: AbortSignal,
  ) {}

  /**
   * Resolves when the ping is answered. Given the epoch of a silent leader, an older follower answers once it knows
   * another.
   */
  async run(silentEpoch = 0n): Promise<Session> {
    try {
      return await this.#attempt(2, PROBE_OWNER | (silentEpoch & PROBE_EPOCH_MASK));
    } catch (error) {
      // Only a refusal shows that a node lacks version 2: a tunnel may hang up at any time.
      if (this.session?.refusalCode !== RefusalCode.BadVersion) throw error;
    }

    checkIdentity(this.expected, undefined);
    return this.#attempt(1);
  }

  /**
   * Gives up unless the node has accepted the connection. Until then, even an unreferenced socket keeps the process
   * alive.
   */
  stopConnecting(): void {
    if (this.session?.connection.connecting) this.session.close(new Error("the search has ended"));
  }

  async #attempt(version: number, probeOwner?: bigint): Promise<Session> {
    this.signal.throwIfAborted();
    const security = this.config.tls(this.config.observer);
    const session = new Session(this.route, security);
    this.session = session;
    const cancel = onAbort(this.signal, () => session.close(new Error("the client is closed")));

    let connected = false;
    try {
      await this.#roundTrip(session.connection.connected);
      connected = !session.error;
      await this.#roundTrip(session.connection.opened, "connected, but the TLS handshake timed out");
      await this.#greet(session, version, Boolean(security), probeOwner);
      return session;
    } catch (error) {
      session.close(new Error("the handshake failed"));
      // In TLS 1.3 a node refuses a certificate after the client's side of the TLS handshake has ended, and a reset
      // can overtake its alert. So any failure between the TCP connect and the welcome may be due to the files.
      const mayBeTls = connected && !session.peer;
      if (mayBeTls && security?.fileProblems) (error as Error).message += ` (${security.fileProblems})`;
      throw error;
    } finally {
      cancel();
    }
  }

  /** Waits for one round trip. Each has its own time limit, so that a distant node gets the time that it needs. */
  async #roundTrip<T>(done: Promise<T>, timeoutMessage?: string): Promise<T> {
    const limitMs = this.config.connectTimeoutMs;
    const message = timeoutMessage ?? `no answer within ${limitMs} ms`;
    const cancel = at(now() + limitMs, () => this.session?.close(new Error(message)));
    try {
      return await done;
    } finally {
      cancel();
    }
  }

  async #greet(session: Session, version: number, encrypted: boolean, probeOwner?: bigint): Promise<void> {
    const { label } = this.config;
    const secret = this.config.secret();
    const sendRest = () => ({
      known: secret === undefined ? undefined : session.send(() => ({ op: RequestOp.Secret, secret })),
      pong: session.send(() => ({ op: RequestOp.Ping }), probeOwner),
    });
    const helloOwner = version === 2 ? STANDBY_OWNER : undefined; // which subscribes to announcements
    const hello = session.send(() => ({ op: RequestOp.Hello, version, label }), helloOwner);

    // Pipelining saves a round trip, but a secret must wait until the identity is checked, and until the node has
    // shown that it expects no TLS (rule withhold-secret).
    const expectsIdentity = this.expected.name !== "" || this.expected.cluster !== undefined;
    const withholdSecret = secret !== undefined && (expectsIdentity || !encrypted);
    const pipelined = withholdSecret ? undefined : sendRest();

    const welcome = await this.#roundTrip(replyTo(hello));
    if (welcome.op === ReplyOp.Welcome) {
      if (version === 1) throw new Error("invalid reply: I does not answer a hello of version 1");
      session.peer = { name: welcome.name, id: welcome.id, oldest: welcome.oldest };
    }
    checkIdentity(this.expected, session.peer);

    const { known, pong } = pipelined ?? sendRest();
    if (known) await this.#roundTrip(replyTo(known));
    await this.#roundTrip(replyTo(pong));

    // A leader has a cluster ID, and the next connection learns it (rule zero-id).
    if (session.leads && session.peer?.id === "") throw new Error("the node has only just joined its cluster");
  }
}

/** Waits for the reply. It throws for a refusal, and if the session ends first. */
async function replyTo(exchange: Exchange): Promise<Reply> {
  await exchange.settled;
  const { reply, session } = exchange;
  if (!reply) throw session.error;

  if (reply.op === ReplyOp.Refused) {
    session.refusalCode = reply.code;
    const refused = refusal("connect", reply);
    // A RefusedError could end the search, but a full node may have room again soon.
    throw reply.code === RefusalCode.SessionLimit ? new Error(refused.message) : refused;
  }
  return reply;
}
