// Records that the job of `once` has succeeded. This is the rule once-record in wire/PROTOCOL.md.

import { call, TRANSPORT_TIMEOUT_MS } from "./call";
import type { Connector } from "./connector";
import {
  BusyError, IndeterminateError, messageOf, NotHeldError, NotRecordedError, quote, UnavailableError,
} from "./errors";
import type { ScheduledRun } from "./input";
import { checkGeneration } from "./requests";
import type { GrantRef } from "./requests";
import type { Runtime } from "./runtime";
import type { OnceSettings } from "./scheduled";
import { aborted, at, now, sleep } from "./time";
import type { Signals } from "./time";
import { ReplyOp, RequestOp } from "./wire";

/** How long a success waits to be recorded if the call's wait is shorter. */
const MIN_RECORD_MS = 60_000;
const WARN_AFTER_MS = 5000;
const RETRY_PAUSE_MS = 250;

interface Recorded {
  /** Whether the grant had ended before any request of the recording could have released it. */
  grantWasGone: boolean;
}

/**
 * Records the success and releases the grant, through an outage for as long as the other machines wait. If that fails,
 * it only releases the grant, and throws NotRecordedError. A signal does not end the attempt in progress.
 */
export async function recordSuccess(
  runtime: Runtime,
  grant: GrantRef,
  { run, waitMs }: OnceSettings,
  signals: Signals,
): Promise<Recorded> {
  const succeededAt = now();
  const limitMs = Math.max(waitMs, MIN_RECORD_MS);
  const succeeded = () => `once ${quote(grant.key)}: the job succeeded`;
  const cancelWarning = at(succeededAt + WARN_AFTER_MS, () => {
    if (aborted(signals)) return; // the call is about to give up
    runtime.observer.warn(`${succeeded()}; trying for up to ${Math.round(limitMs / 1000)} s to record that`);
  });

  try {
    const attempt = () => sendSuccess(runtime.connector, grant, run, succeededAt);
    return await repeat(attempt, succeededAt + limitMs, signals).finally(cancelWarning);
  } catch (cause) {
    await runtime.briefly(runtime.releaser.release(grant));
    const message = `${succeeded()}, but may run again, because its success could not be recorded`;
    throw new NotRecordedError(`${message}: ${messageOf(cause)}`, { cause });
  }
}

/** Repeats the attempt while no leader answers it or has room for the record. */
async function repeat(attempt: () => Promise<Recorded>, deadline: number, signals: Signals): Promise<Recorded> {
  let sentBefore = false;
  for (;;) {
    try {
      const { grantWasGone } = await attempt();
      return { grantWasGone: grantWasGone && !sentBefore };
    } catch (error) {
      const sent = error instanceof IndeterminateError || error instanceof BusyError;
      const mayPass = sent || error instanceof UnavailableError;
      if (!mayPass || now() >= deadline) throw error;
      sentBefore ||= sent;

      await sleep(RETRY_PAUSE_MS, signals);
      const gaveUp = aborted(signals);
      if (gaveUp) throw new Error(`${messageOf(error)}; gave up: ${messageOf(gaveUp.reason)}`, { cause: error });
    }
  }
}

/** Makes one attempt, which gets as much time as a release. */
async function sendSuccess(
  connector: Connector,
  grant: GrantRef,
  { periodMs, calledAt }: ScheduledRun,
  succeededAt: number,
): Promise<Recorded> {
  const { key, token } = grant;
  const { reply, retried } = await call(connector, {
    name: () => `release ${quote(key)}`,
    deadline: now() + TRANSPORT_TIMEOUT_MS,
    mutates: true,
    check: (session) => checkGeneration(grant, session),
    build(time) {
      const ages = { callMs: time - calledAt, ageMs: time - succeededAt };
      return { op: RequestOp.Success, delayMs: 0, token, periodMs, ...ages, key };
    },
  });

  if (reply.op === ReplyOp.NotHeld) {
    throw new NotHeldError("the lock and the period had both ended when the leader was reached");
  }
  return { grantWasGone: reply.op === ReplyOp.Done && !retried };
}
