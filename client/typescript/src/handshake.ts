// Connecting to one node: version negotiation, identity, secret and the ping that finds out whether it leads.

import type { Address, Config } from "./config";
import { refusal } from "./errors";
import { checkIdentity } from "./identity";
import type { Expectation } from "./identity";
import { Session } from "./session";
import type { Exchange } from "./session";
import { at, now, onAbort, sleep } from "./time";
import type { Reply } from "./wire";

export const HANDSHAKE_MS = 1000;
const BAD_VERSION = 6;

/** One attempt to connect to a node. */
export class Handshake {
  /** The latest connection. It stays open only if the node is the leader. */
  session?: Session;
  /** Whether the server closed the connection after the hello, without a reply. */
  hungUp = false;

  constructor(
    private readonly config: Config,
    private readonly address: Address,
    private readonly ip: string,
    private readonly expected: Expectation,
    private readonly signal: AbortSignal,
  ) {}

  /**
   * Resolves to the reply to the ping. Some version 1 servers reject the hello by hanging up, as a full node does
   * without waiting for it. `delayHello` tells them apart.
   */
  async run(delayHello: boolean): Promise<{ session: Session; reply: Reply }> {
    try {
      return await this.#attempt(2, delayHello);
    } catch (error) {
      if (this.session?.refusalCode !== BAD_VERSION && !(delayHello && this.hungUp)) throw error;
    }
    checkIdentity(this.expected, undefined);
    return this.#attempt(1, false);
  }

  async #attempt(version: number, delayHello: boolean): Promise<{ session: Session; reply: Reply }> {
    this.signal.throwIfAborted();
    const start = now();
    const session = new Session(this.address, this.ip, this.config.tls);
    this.session = session;
    const timeout = new Error(`no answer within ${HANDSHAKE_MS} ms`);
    const giveUp = () => session.close(timeout);
    const cancels = [at(start + HANDSHAKE_MS, giveUp), onAbort(this.signal, giveUp)];
    let openAtHello = false;
    try {
      await session.opened;
      if (delayHello) await sleep(50 + 2 * (now() - start), [this.signal]);
      openAtHello = !session.error;
      const reply = await this.#greet(session, version);
      if (reply.op === "M") session.retire();
      return { session, reply };
    } catch (error) {
      this.hungUp = !session.answered && error !== timeout && openAtHello;
      session.close(new Error("the handshake failed"));
      throw error;
    } finally {
      cancels.forEach((cancel) => cancel());
    }
  }

  async #greet(session: Session, version: number): Promise<Reply> {
    const { label, secret } = this.config;
    const sendRest = () => ({
      known: secret === undefined ? undefined : session.send(() => ({ op: "U", secret })),
      pong: session.send(() => ({ op: "P" })),
    });
    const hello = session.send(() => ({ op: "H", version, label }));
    const holdSecret = secret !== undefined && (this.expected.name !== "" || this.expected.cluster !== undefined);
    const early = holdSecret ? undefined : sendRest();

    const welcome = await replyTo(hello);
    if (welcome.op === "I") {
      if (version === 1) throw new Error("invalid reply: I does not answer a hello of version 1");
      session.peer = { name: welcome.name, id: welcome.id, oldest: welcome.oldest };
    }
    checkIdentity(this.expected, session.peer);
    const { known, pong } = early ?? sendRest();
    if (known) await replyTo(known);
    const reply = await replyTo(pong);
    if (reply.op === "P" && session.peer?.id === "") throw new Error("the node has only just joined its cluster");
    return reply;
  }
}

async function replyTo({ settled, session }: Exchange): Promise<Reply> {
  const outcome = await settled;
  if (outcome.op === "unsent" || outcome.op === "unknown") throw session.error;
  if (outcome.op === "E") {
    session.refusalCode = outcome.code;
    throw refusal("connect", outcome);
  }
  return outcome;
}
