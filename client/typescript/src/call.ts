// Sends a request that is safe to repeat until a leader answers it (rule attempt-timeout in wire/PROTOCOL.md).

import type { Connector } from "./connector";
import { BusyError, IndeterminateError, messageOf, refusal, UnavailableError } from "./errors";
import type { Exchange } from "./exchange";
import type { Session } from "./session";
import { aborted, now, until } from "./time";
import type { Signals } from "./time";
import { ReplyOp, RequestOp } from "./wire";
import type { Reply, Request } from "./wire";

/** The time that a request gets to reach the leader and be answered. */
export const TRANSPORT_TIMEOUT_MS = 5000;
/** The time that one attempt gets, besides any wait on the server. */
export const MAX_ATTEMPT_TIMEOUT_MS = 1000;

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

/** Reports whether the attempt was written and has no reply, so that it may have been executed. */
function isUnanswered({ request, outcome }: Exchange): boolean {
  if (!request) return false;
  return !outcome || outcome.op === "unknown";
}

/** Returns the first definitive reply to any attempt, since an earlier one may just have been slow. */
function findAnswer(attempts: Exchange[]): Answer | undefined {
  for (const { reply, sentAt, session } of attempts) {
    if (reply && reply.op !== ReplyOp.Moved) {
      return { reply, sentAt, generation: session.generation, retried: attempts.some(isUnanswered) };
    }
  }
  return undefined;
}

/** Resolves when any attempt that is still in flight has an outcome. */
function nextOutcome(attempts: Exchange[]): Promise<unknown> {
  const inFlight = attempts.filter(({ outcome }) => !outcome);
  return Promise.race(inFlight.map(({ settled }) => settled));
}

/** Returns a signal that aborts when an attempt is answered, even if no leader is found (rule overdue-renewal). */
function whenAnswered(attempts: Exchange[]): AbortSignal {
  const answered = new AbortController();
  for (const { settled } of attempts) {
    void settled.then(() => {
      if (findAnswer(attempts)) answered.abort();
    });
  }
  return answered.signal;
}

/** Sends a request, on other sessions if necessary, until it is answered. It throws for Refused and Busy. */
export async function call(connector: Connector, spec: Call): Promise<Answer> {
  const { name, deadline, signals = [], attemptTimeoutMs = MAX_ATTEMPT_TIMEOUT_MS, toleratesDelayUntil = 0 } = spec;
  const promptAt = spec.background ? Infinity : toleratesDelayUntil;
  let attempts: Exchange[] = [];
  let answer: Answer | undefined;

  try {
    while (!answer) {
      aborted(signals)?.throwIfAborted();
      const session = connector.session
        ?? await connector.awaitLeader(deadline, [...signals, whenAnswered(attempts)], promptAt);
      if (attempts.length > 0) answer = findAnswer(attempts); // it may have arrived during the search
      if (answer) break;
      if (now() >= deadline) throw new UnavailableError("the leader did not answer in time");

      spec.check?.(session);
      const attempt = session.send((time) => {
        const stillWanted = time < deadline && !aborted(signals);
        return stillWanted ? spec.build(time, session) : undefined;
      });
      attempt.toleratesDelay = connector.inFleet && now() < promptAt;
      attempts = [...attempts.filter(isUnanswered), attempt];

      const settled = attempts.length === 1 ? attempt.settled : nextOutcome(attempts);
      const overdueAt = Math.max(now() + attemptTimeoutMs, toleratesDelayUntil);
      await until(settled, Math.min(overdueAt, deadline), signals);
      session.withdraw(attempt);
      answer = findAnswer(attempts);

      // An unanswered watch would stay on the server until its wait ends.
      if (attempt.request?.op === RequestOp.Holders) session.cancel(attempt);
      const silent = !answer && !attempt.outcome;
      if (silent && !aborted(signals)) session.suspect();
    }
  } catch (cause) {
    answer = findAnswer(attempts); // a reply counts even if the search has failed meanwhile
    if (!answer) {
      const mayHaveTakenEffect = spec.mutates && attempts.some(isUnanswered);
      if (!mayHaveTakenEffect) throw cause;
      throw new IndeterminateError(`${name()}: the outcome is unknown: ${messageOf(cause)}`, { cause });
    }
  }

  const { reply } = answer;
  if (reply.op === ReplyOp.Refused) throw refusal(name(), reply);
  if (reply.op === ReplyOp.Busy) {
    throw new BusyError(`${name()}: ${reply.reason ?? "the server is at its limit"}; try again later`);
  }
  return answer;
}
