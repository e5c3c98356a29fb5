// The requests about one grant: release, keep and find.

import { call, TRANSPORT_TIMEOUT_MS } from "./call";
import type { Connector } from "./connector";
import { NotHeldError, quote } from "./errors";
import { renewalAttemptTimeout } from "./lease";
import { monotonic } from "./realtime";
import type { Session } from "./session";
import type { Term } from "./term";
import { now } from "./time";
import type { Signals } from "./time";
import { isShort, ReplyOp, RequestOp } from "./wire";
import type { JobResult } from "./wire";

/** Identifies a grant. */
export interface GrantRef {
  key: string;
  token: bigint;
  generation: number;
  /** What its release reports, if it is the grant of a scheduled job (rule once-result). */
  result?: JobResult;
}

/** Throws if the session is with a cluster in which the same token could belong to another holder. */
export function checkGeneration(grant: GrantRef, session: Session): void {
  if (session.generation !== grant.generation) {
    throw new NotHeldError(`the lock on ${quote(grant.key)} belongs to a cluster that has been replaced`);
  }
}

function notHeld(name: string, token: bigint): NotHeldError {
  return new NotHeldError(`${name}: token ${token} does not hold the key; it has expired, or was released or broken`);
}

/** Releases a grant, and keeps its key taken until `holdUntil`, which is a time of the plain monotonic clock. */
export async function release(connector: Connector, grant: GrantRef, holdUntil = 0, signals?: Signals): Promise<void> {
  const { key, token, result } = grant;
  const name = () => `release ${quote(key)}`;
  const { reply, retried } = await call(connector, {
    name,
    signals,
    deadline: now() + TRANSPORT_TIMEOUT_MS,
    mutates: true,
    check: (session) => checkGeneration(grant, session),
    build() {
      const delayMs = Math.max(Math.ceil(holdUntil - monotonic()), 0);
      if (result !== undefined) return { op: RequestOp.Report, delayMs, token, result, key };
      if (delayMs === 0) return { op: RequestOp.Release, token, key };
      return { op: RequestOp.ReleaseAfter, delayMs, token, key };
    },
  });

  // After a retry, an earlier attempt may be what has ended the grant.
  if (reply.op === ReplyOp.NotHeld && !retried) throw notHeld(name(), token);
}

/** Renews a grant, and resolves to the time from which the new lease counts. */
export async function keep(
  connector: Connector,
  grant: GrantRef,
  leaseMs: number,
  deadline: number,
  signals: Signals,
  toleratesDelayUntil = 0,
): Promise<number> {
  const { key, token } = grant;
  const name = () => `renew ${quote(key)}`;
  const { reply, sentAt } = await call(connector, {
    name,
    signals,
    deadline,
    mutates: true,
    attemptTimeoutMs: renewalAttemptTimeout(leaseMs),
    toleratesDelayUntil,
    check: (session) => checkGeneration(grant, session),
    build() {
      if (isShort(leaseMs)) return { op: RequestOp.Keep, lease: leaseMs / 1000, token, key };
      return { op: RequestOp.KeepExt, leaseMs, token, key };
    },
  });

  if (reply.op === ReplyOp.NotHeld) throw notHeld(name(), token);
  return sentAt;
}

/** Resolves to the grant that the acquire with this owner got, if it has one, and to the leaders that were asked. */
export async function find(
  connector: Connector,
  key: string,
  holder: bigint,
  deadline: number,
  signals: Signals,
): Promise<{ grant?: GrantRef; asked: Term[] }> {
  const asked: Term[] = [];
  const { reply, generation } = await call(connector, {
    name: () => `query ${quote(key)}`,
    deadline,
    signals,
    background: true,
    build(_, session) {
      asked.push(session.term);
      return { op: RequestOp.Find, holder, key };
    },
  });

  const found = reply.op === ReplyOp.State && reply.token !== 0n && reply.holder === holder;
  if (!found) return { asked };
  return { grant: { key, token: reply.token, generation }, asked };
}
