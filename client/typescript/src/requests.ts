// The requests that are safe to repeat: release, keep, find and watch.

import type { Connector } from "./connector";
import {
  BusyError, IndeterminateError, messageOf, needsVersion2, NotHeldError, quote, refusal, UnavailableError,
} from "./errors";
import type { Exchange } from "./exchange";
import type { Session } from "./session";
import type { Term } from "./term";
import { aborted, now, until } from "./time";
import type { Signals } from "./time";
import { isShort, ReplyOp, RequestOp } from "./wire";
import type { Reply, Request } from "./wire";

/** The time that a request gets to reach the leader and be answered. */
export const TRANSPORT_TIMEOUT_MS = 5000;

/** Identifies a grant. */
export interface GrantRef {
  key: string;
  token: bigint;
  generation: number;
}

interface Call {
  /** The operation and its key, for messages. */
  name: () => string;
  deadline: number;
  signals?: Signals;
  /** How long to wait for a reply before trying elsewhere. */
  attemptTimeoutMs?: number;
  /** Whether the request changes anything, so that a missing reply makes it indeterminate. */
  mutates?: boolean;
  /** Whether the request waits for a key, or no caller waits for it. */
  background?: boolean;
  /** Until then it is treated like a background request, and not repeated. */
  toleratesDelayUntil?: number;
  /** Throws if the request cannot be sent on the session. */
  check?: (session: Session) => void;
  build: (time: number, session: Session) => Request;
}

interface Answer {
  reply: Reply;
  sentAt: number;
  generation: number;
  /** Whether another attempt may have been executed too. */
  retried: boolean;
}

const isOpen = ({ request, outcome }: Exchange) => request !== undefined && (!outcome || outcome.op === "unknown");

/** Returns the first definitive reply to any attempt, since an earlier one may just have been slow. */
function findAnswer(attempts: Exchange[]): Answer | undefined {
  for (const { outcome, sentAt, session } of attempts) {
    if (outcome && "owner" in outcome && outcome.op !== ReplyOp.Moved) {
      return { reply: outcome, sentAt, generation: session.generation, retried: attempts.some(isOpen) };
    }
  }
  return undefined;
}

/** Sends a request, on other sessions if necessary, until it is answered. It throws for `E` and `B`. */
export async function call(connector: Connector, c: Call): Promise<Answer> {
  const { deadline, signals = [], attemptTimeoutMs = 1000, toleratesDelayUntil = 0 } = c;
  const promptAt = c.background ? Infinity : toleratesDelayUntil;
  let attempts: Exchange[] = [];
  let answer: Answer | undefined;
  try {
    while (!answer) {
      aborted(signals)?.throwIfAborted();
      const session = connector.session ?? await connector.awaitLeader(deadline, signals, promptAt);
      if (attempts.length > 0 && findAnswer(attempts)) break;
      if (now() >= deadline) throw new UnavailableError("the leader did not answer in time");
      c.check?.(session);
      const attempt = session.send((time) => (time < deadline && !aborted(signals) ? c.build(time, session) : undefined));
      attempt.toleratesDelay = connector.inFleet && now() < promptAt;
      attempts = [...attempts.filter(isOpen), attempt];
      const settled = attempts.length === 1 ? attempt.settled : Promise.race(attempts.filter((a) => !a.outcome).map((a) => a.settled));
      await until(settled, Math.min(deadline, Math.max(now() + attemptTimeoutMs, toleratesDelayUntil)), signals);
      session.withdraw(attempt);
      answer = findAnswer(attempts);
      if (attempt.request?.op === RequestOp.Holders) session.cancel(attempt);
      if (!answer && !attempt.outcome && !aborted(signals)) session.suspect();
    }
  } catch (cause) {
    if (!findAnswer(attempts)) {
      if (!c.mutates || !attempts.some(isOpen)) throw cause;
      throw new IndeterminateError(`${c.name()}: the outcome is unknown: ${messageOf(cause)}`, { cause });
    }
  }
  answer ??= findAnswer(attempts) as Answer;
  if (answer.reply.op === ReplyOp.Refused) throw refusal(c.name(), answer.reply);
  if (answer.reply.op === ReplyOp.Busy) {
    throw new BusyError(`${c.name()}: ${answer.reply.reason ?? "the server is at its limit"}; try again later`);
  }
  return answer;
}

function checkGeneration(grant: GrantRef, session: Session): void {
  if (session.generation !== grant.generation) {
    throw new NotHeldError(`the lock on ${quote(grant.key)} belongs to a cluster that has been replaced`);
  }
}

function notHeld(name: string, token: bigint): NotHeldError {
  return new NotHeldError(`${name}: token ${token} does not hold the key; it has expired, or was released or broken`);
}

/** Releases a grant, and keeps its key taken until `holdUntil`. */
export async function release(connector: Connector, grant: GrantRef, holdUntil = 0, signals?: Signals): Promise<void> {
  const { key, token } = grant;
  const name = () => `release ${quote(key)}`;
  const { reply, retried } = await call(connector, {
    name, signals, deadline: now() + TRANSPORT_TIMEOUT_MS, mutates: true,
    check(session) {
      checkGeneration(grant, session);
      if (!session.peer && holdUntil > now()) throw needsVersion2("a delayed release");
    },
    build: (time) => (holdUntil > time ? { op: RequestOp.ReleaseAfter, delayMs: Math.ceil(holdUntil - time), token, key } : { op: RequestOp.Release, token, key }),
  });
  if (reply.op === ReplyOp.NotHeld && !retried) throw notHeld(name(), token);
}

/** Returns how long one attempt of a renewal may go unanswered. */
export function renewalAttemptTimeout(leaseMs: number): number {
  return Math.min(leaseMs / 6, 1000);
}

/** Renews a grant, and resolves to the time from which the new lease counts. */
export async function keep(
  connector: Connector, grant: GrantRef, leaseMs: number, deadline: number, signals: Signals, toleratesDelayUntil = 0,
): Promise<number> {
  const { key, token } = grant;
  const name = () => `renew ${quote(key)}`;
  const { reply, sentAt } = await call(connector, {
    name, signals, deadline, mutates: true, attemptTimeoutMs: renewalAttemptTimeout(leaseMs), toleratesDelayUntil,
    check(session) {
      checkGeneration(grant, session);
      if (!session.peer && !isShort(leaseMs)) throw needsVersion2(`a lease of ${leaseMs} ms`);
    },
    build: () => (isShort(leaseMs) ? { op: RequestOp.Keep, lease: leaseMs / 1000, token, key } : { op: RequestOp.KeepExt, leaseMs, token, key }),
  });
  if (reply.op === ReplyOp.NotHeld) throw notHeld(name(), token);
  return sentAt;
}

/** Resolves to the grant that the acquire with this owner got, if it has one, and to the leaders that were asked. */
export async function find(
  connector: Connector, key: string, holder: bigint, deadline: number, signals: Signals,
): Promise<{ grant?: GrantRef; asked: Term[] }> {
  const asked: Term[] = [];
  const { reply, generation } = await call(connector, {
    name: () => `query ${quote(key)}`, deadline, signals, background: true,
    build(_, session) {
      asked.push(session.term);
      return session.peer ? { op: RequestOp.Find, holder, key } : { op: RequestOp.Query, key };
    },
  });
  return reply.op === ReplyOp.State && reply.token !== 0n && reply.holder === holder ? { grant: { key, token: reply.token, generation }, asked } : { asked };
}
