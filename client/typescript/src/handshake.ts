// Connecting to one node: identity, secret and the probe that finds out whether it leads.

import type { Config } from "./config";
import { refusal, UnsupportedError } from "./errors";
import type { Exchange } from "./exchange";
import { checkIdentity, NO_IDENTITY } from "./identity";
import type { Expectation } from "./identity";
import { Session } from "./session";
import type { Route } from "./session";
import { at, now, onAbort } from "./time";
import { MIN_REVISION, PROBE_OWNER, RefusalCode, ReplyOp, RequestOp, STANDBY_OWNER } from "./wire";
import type { Reply } from "./wire";

/** The bits of a probe's owner that carry the epoch of a silent leader. */
const PROBE_EPOCH_MASK = 0xffffn;

/** One attempt to connect to a node. */
export class Handshake {
  /** Set once the connection is dialed. */
  session?: Session;

  constructor(
    private readonly config: Config,
    private readonly route: Route,
    private readonly expected: Expectation,
    private readonly signal: AbortSignal,
  ) {}

  /**
   * Gives up unless the node has accepted the connection. Until then, even an unreferenced socket keeps the process
   * alive.
   */
  stopConnecting(): void {
    if (this.session?.connection.connecting) this.session.close(new Error("the search has ended"));
  }

  /**
   * Resolves when the probe is answered. Given the epoch of a silent leader, a follower that does not subscribe the
   * session answers once it knows another leader.
   */
  async run(silentEpoch = 0n): Promise<Session> {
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
      await this.#greet(session, Boolean(security), PROBE_OWNER | (silentEpoch & PROBE_EPOCH_MASK));
      return session;
    } catch (error) {
      session.close(new Error("the handshake failed"));
      if (session.refusalCode === RefusalCode.BadVersion) throw tooOld();

      // In TLS 1.3 a node refuses a certificate after the client's side of the TLS handshake has ended, and a reset
      // can overtake its alert. So any failure between the TCP connect and the welcome may be due to the files.
      const mayBeTls = connected && session.peer === NO_IDENTITY;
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

  async #greet(session: Session, encrypted: boolean, probeOwner: bigint): Promise<void> {
    const { label } = this.config;
    const secret = this.config.secret();
    const sendRest = () => ({
      known: secret === undefined ? undefined : session.send(() => ({ op: RequestOp.Secret, secret })),
      probe: session.send(() => ({ op: RequestOp.Ping }), probeOwner),
    });
    const hello = session.send(() => ({ op: RequestOp.Hello, label }), STANDBY_OWNER); // that owner subscribes

    // Pipelining saves a round trip, but a secret must wait until the identity is checked, and until the node has
    // shown that it expects no TLS (rule withhold-secret).
    const expectsIdentity = this.expected.name !== "" || this.expected.cluster !== undefined;
    const withholdSecret = secret !== undefined && (expectsIdentity || !encrypted);
    const pipelined = withholdSecret ? undefined : sendRest();

    const welcome = await this.#roundTrip(replyTo(hello));
    if (welcome.op === ReplyOp.Welcome) {
      session.peer = { name: welcome.name, id: welcome.id };
      checkIdentity(this.expected, session.peer); // first, because an upgrade is no remedy for a wrong address
      if (welcome.revision < MIN_REVISION) throw tooOld();
    }

    const { known, probe } = pipelined ?? sendRest();
    if (known) await this.#roundTrip(replyTo(known));
    const answer = await this.#roundTrip(replyTo(probe));
    if (answer.op === ReplyOp.Pong) throw tooOld(); // the leader has not said in which term it leads

    // A leader has a cluster ID, and the next connection learns it (rule zero-id).
    if (session.leads && session.peer.id === "") throw new Error("the node has only just joined its cluster");
  }
}

/** Returns the error of the rule old-node. A closed connection is no sign of such a node: a full one does that. */
function tooOld(): UnsupportedError {
  return new UnsupportedError("the node is too old for this client; upgrade it to release 0.20 or later");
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
