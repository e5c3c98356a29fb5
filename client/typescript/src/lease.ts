// The times that follow from the length of a lease.

import { MAX_ATTEMPT_TIMEOUT_MS } from "./call";

const MAX_RENEWAL_INTERVAL_MS = 85_000;
const MAX_RETRY_PAUSE_MS = 1000;
const MAX_WARNING_LEAD_MS = 2000;

/** Returns when a lock counts as lost. The margin covers late timers and a clock that is slewed by up to 1/12. */
export function leaseDeadline(leaseStart: number, leaseMs: number): number {
  return leaseStart + leaseMs * 0.9;
}

/** Returns the time between renewals. It is capped, because only a renewal tells a holder that its lock was broken. */
export function renewalInterval(leaseMs: number): number {
  return Math.min(leaseMs / 3, MAX_RENEWAL_INTERVAL_MS);
}

/** Returns how long one attempt of a renewal may go unanswered. */
export function renewalAttemptTimeout(leaseMs: number): number {
  return Math.min(leaseMs / 6, MAX_ATTEMPT_TIMEOUT_MS);
}

/** Returns the pause after a background renewal has failed. */
export function renewalRetryPause(leaseMs: number): number {
  return Math.min(renewalInterval(leaseMs) / 3, MAX_RETRY_PAUSE_MS);
}

/** Returns how long before the lease deadline a function under the lock is told to stop. */
export function warningLead(leaseMs: number): number {
  return Math.min(leaseMs / 5, MAX_WARNING_LEAD_MS);
}
