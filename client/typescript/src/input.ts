// Validation of the caller's arguments. Whatever passes can be encoded without loss.

import type { CallOptions, LockOptions } from "./api";
import { quote, RefusedError } from "./errors";
import { refuseGeneratorFunction } from "./lazy";
import { Buffer } from "./node";
import { UNLIMITED } from "./wire";

export const DAY_MS = 86_400_000;
const MAX_TOKEN = 0xffff_ffff_ffff_ffffn;

function show(value: unknown): string {
  if (typeof value === "string") return quote(value);
  const plain = typeof value === "number" || value === undefined || value === null;
  return plain ? String(value) : `a value of type ${typeof value}`;
}

/** Checks text for a frame. The message never contains the text, which may be a secret. */
export function checkText(name: string, text: unknown, min: number, max: number): string {
  if (typeof text !== "string") throw new RefusedError(`${name} must be a string, but has type ${typeof text}`);
  if (text.includes("\n")) throw new RefusedError(`${name} contains a newline; remove or escape it`);
  if (!text.isWellFormed()) {
    throw new RefusedError(
      `${name} contains a lone surrogate, which UTF-8 cannot encode; was it cut inside a character?`,
    );
  }

  const size = Buffer.byteLength(text);
  if (size < min || size > max) throw new RefusedError(`${name} has ${size} bytes; use ${min} to ${max}`);
  return text;
}

export function checkKey(key: unknown): string {
  return checkText("the key", key, 1, 512);
}

/** Returns the distinct keys in the order of their bytes, which differs from the order of JavaScript strings. */
export function checkKeys(keys: unknown): string[] {
  if (!Array.isArray(keys) || keys.length === 0) {
    throw new RefusedError("the keys must be an array of at least one key");
  }

  const distinct = new Set(Array.from(keys, checkKey));
  return [...distinct].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
}

export function checkDuration(name: string, ms: unknown, min = 0): number {
  const valid = typeof ms === "number" && ms >= min && ms <= DAY_MS; // false for NaN
  if (!valid) {
    throw new RefusedError(
      `${name} must be a number of milliseconds from ${min} to ${DAY_MS} (24 hours), not ${show(ms)}`,
    );
  }
  return Math.ceil(ms);
}

/** Checks the delay of a release. A negative one has passed, as in `end - Date.now()`, and means now. */
export function checkDelay(ms: unknown): number {
  const passed = typeof ms === "number" && ms < 0;
  return passed ? 0 : checkDuration("delayMs", ms ?? 0);
}

/** Accepts a decimal string too, which is how a token travels in JSON and in the environment. */
export function checkToken(token: unknown): bigint {
  const isDecimal = typeof token === "string" && /^\s*\d+\s*$/.test(token);
  const value = isDecimal ? BigInt(token) : token;
  const valid = typeof value === "bigint" && value > 0n && value <= MAX_TOKEN;
  if (!valid) {
    throw new RefusedError(`the token must be a positive 64-bit bigint or decimal string, not ${show(token)}`);
  }
  return value;
}

/** A function that runs under a lock. */
export type Job<L, T> = (lock: L) => T | PromiseLike<T>;

/** The last arguments of a call that runs a function under a lock. */
export type Callback<L, T> = [fn: Job<L, T>] | [options: LockOptions, fn: Job<L, T>];

export function checkCallback<L, T>(args: Callback<L, T>): [LockOptions, Job<L, T>] {
  const [options, fn] = args.length === 1 ? [{}, args[0]] : args;
  if (typeof fn !== "function") {
    throw new RefusedError("the last argument must be a function; pass (key, fn) or (key, options, fn)");
  }
  refuseGeneratorFunction(fn);
  return [options, fn];
}

function checkFlag(name: string, flag: unknown): boolean {
  if (typeof flag !== "boolean") throw new RefusedError(`${name} must be true or false, not ${show(flag)}`);
  return flag;
}

/** Rejects unknown options, so that `{ lease: 60 }` cannot silently mean the default lease. */
export function checkOptions(options: unknown, known: readonly string[]): void {
  if (typeof options !== "object" || options === null) {
    throw new RefusedError(`the options must be an object, not ${show(options)}`);
  }
  for (const name of Object.keys(options)) {
    if (known.includes(name)) continue;
    const remedy = known.includes(`${name}Ms`) ? `${name}Ms, in milliseconds` : known.join(", ");
    throw new RefusedError(`unknown option ${quote(name)}; use ${remedy}`);
  }

  const { signal } = options as CallOptions;
  if (signal !== undefined && typeof signal?.addEventListener !== "function") {
    throw new RefusedError("signal must be an AbortSignal, such as controller.signal");
  }
}

/** The maximum hold is never sent, so it may exceed the protocol's 24 hours. */
function checkMaximumHold({ atMostMs = 0, atLeastMs = 0 }: LockOptions): number {
  const valid = typeof atMostMs === "number" && atMostMs >= 0; // false for NaN
  if (!valid) {
    throw new RefusedError(
      `atMostMs must be a positive number of milliseconds, or 0 for no limit, not ${show(atMostMs)}`,
    );
  }
  if (atMostMs > 0 && atMostMs < atLeastMs) {
    throw new RefusedError(
      `atMostMs ${atMostMs} is less than atLeastMs ${atLeastMs}; raise the maximum hold or lower the minimum`,
    );
  }
  return Math.ceil(atMostMs);
}

/** A call of a job that the cluster lists. */
export interface ScheduledRun {
  /** For how long a success makes other calls skip the job. It is 0 for a job with a minimum hold. */
  periodMs: number;
  calledAt: number;
}

/** LockOptions with the defaults filled in. */
export interface LockSettings extends Required<Omit<LockOptions, "shared" | "listed" | "signal">> {
  run?: ScheduledRun;
}

const LOCK_OPTIONS = [
  "waitMs", "leaseMs", "limit", "shared", "value", "atLeastMs", "listed", "atMostMs", "retry", "autoRenew", "signal",
];

const DEFAULT_WAIT_MS = 30_000;
export const DEFAULT_LEASE_MS = 15_000;

/** Returns a wait that cannot outlast another machine's minimum hold, after which the job would run again. */
function defaultWait(atLeastMs: number): number {
  if (atLeastMs === 0) return DEFAULT_WAIT_MS;
  const waitMs = Math.min(DEFAULT_WAIT_MS, atLeastMs / 3);
  return waitMs >= 1000 ? waitMs : 0; // a shorter wait can end before a healthy client has connected
}

/** Returns the lease that covers the minimum hold, even if the holder is cut off or dies before its first renewal. */
export function coveringLease({ leaseMs, atLeastMs }: LockSettings): number {
  return Math.max(leaseMs, atLeastMs);
}

/** Only withLock may pass `takesListed`. */
export function checkLockOptions(options: LockOptions, { takesListed = false } = {}): LockSettings {
  checkOptions(options, LOCK_OPTIONS);
  const {
    leaseMs = DEFAULT_LEASE_MS,
    limit = 1,
    shared = false,
    value = "",
    atLeastMs = 0,
    listed = false,
    waitMs = defaultWait(checkDuration("atLeastMs", atLeastMs)),
    retry = true,
    autoRenew = true,
  } = options;

  if (!Number.isInteger(limit) || limit < 1 || limit > 65535) {
    throw new RefusedError(`limit must be an integer from 1 to 65535, not ${show(limit)}`);
  }
  checkFlag("shared", shared);
  if (shared && options.limit !== undefined) {
    throw new RefusedError("a shared lock has no limit; pass only one of them");
  }
  checkFlag("listed", listed);
  if (listed && !takesListed) {
    throw new RefusedError("only withLock takes the option listed, and once lists its job anyway; "
      + "remove the option, or use one of those calls");
  }

  return {
    waitMs: checkDuration("waitMs", waitMs),
    leaseMs: checkDuration("leaseMs", leaseMs, 1000),
    atLeastMs: checkDuration("atLeastMs", atLeastMs),
    atMostMs: checkMaximumHold(options),
    limit: shared ? UNLIMITED : limit,
    value: checkText("the value", value, 0, 1024),
    retry: checkFlag("retry", retry),
    autoRenew: checkFlag("autoRenew", autoRenew),
  };
}
