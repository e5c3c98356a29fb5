// Why a search has found no leader.

import { messageOf, RefusedError, UnavailableError, UnsupportedError, WrongClusterError } from "./errors";
import type { AddressStatus } from "./hosts";
import type { Sessions } from "./sessions";
import { WrongPortError } from "./wire";

/** Reports whether every address has given an answer that further attempts will not change. */
export function isMisconfigured(statuses: AddressStatus[], sessions: Sessions): boolean {
  return statuses.every(({ attempt }) => {
    const error = attempt?.error;
    // Once the endpoints have led to a cluster, they may do so again.
    if (error instanceof WrongClusterError) return !sessions.identity;
    // After a session, an answer in HTTP may be a proxy's report of an outage.
    if (error instanceof WrongPortError) return !sessions.latest;
    return error instanceof RefusedError;
  });
}

/** Returns the error of a search that has failed, with each node's answer. */
export function whyNoLeader(statuses: AddressStatus[], misconfigured: boolean): Error {
  const answers = new Set(statuses.map(describeStatus));
  const message = `no leader is available (${[...answers].join("; ") || "no node was tried in time"})`;
  const errors = statuses.map(({ attempt }) => attempt?.error);
  const options = { cause: errors[0] };

  if (errors.some((error) => error instanceof WrongClusterError)) return new WrongClusterError(message, options);

  // One node's refusal is not final, because each has its own access rules and release (rules bad-secret and old-node).
  const refused = misconfigured && errors.find((error) => error instanceof RefusedError);
  if (!refused) return new UnavailableError(message, options);

  const Kind = refused instanceof UnsupportedError ? UnsupportedError : RefusedError;
  return new Kind(message, options);
}

function describeStatus({ host, attempt }: AddressStatus): string {
  return `${host.address.name}: ${messageOf(attempt?.error ?? "no answer yet")}`;
}
