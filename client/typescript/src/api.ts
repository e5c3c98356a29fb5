// The types that callers see. Every duration is in milliseconds, and its name ends in Ms.

import type { Holder } from "./wire";

export interface TlsOptions {
  /** The contents of a PEM file with the authorities to trust. By default, those that Node trusts. */
  ca?: string | Uint8Array;
  /** The client's certificate in PEM, if the cluster requires one. */
  cert?: string | Uint8Array;
  /** The private key of `cert` in PEM. */
  key?: string | Uint8Array;
  /** The name to verify in the servers' certificates. By default, the host that was dialled. */
  servername?: string;
}

export interface ClientOptions {
  /** The name that the cluster must present. */
  clusterName?: string;
  /** The time limit for each round trip of a connection attempt. The default is 1 s. */
  connectTimeoutMs?: number;
  /** Shown with this client's locks. By default, `host/program/pid`. */
  label?: string;
  /** Authenticates the client. Surrounding white space, such as a file's final newline, is ignored. */
  secret?: string;
  tls?: boolean | TlsOptions;
  /** Makes `close` release the locks of `acquire` and `acquireAll` that are still held, so stop their work first. */
  releaseOnClose?: boolean;
  /** Receives what no call can report, such as a replaced cluster. By default, `process.emitWarning`. */
  onWarning?: (message: string) => void;
  /** Receives a message for each connection, call and renewal. `NODE_DEBUG=holdfast` prints the same to stderr. */
  logger?: Logger;
  hooks?: Hooks;
}

export type Environment = Readonly<Record<string, string | undefined>>;

/** `console` is a logger, and so are those of pino and winston. */
export interface Logger {
  debug(message: string): unknown;
  info(message: string): unknown;
  warn(message: string): unknown;
}

export type Operation = "acquire" | "release" | "renew" | "holders" | "ping";

/**
 * Callbacks for metrics, traces and alerts. They are called in the order of the events and are not awaited. One that
 * throws or rejects causes a warning. To stop work when a lock is lost, use `lock.signal`.
 *
 * A hook may log the state of a lock. Its own calls do not tell the program of a loss, so the renewals of a lost lock
 * go on, unless the hook has acquired that lock itself.
 */
export interface Hooks {
  /**
   * An operation on one key has ended, and `error` is undefined if it succeeded. It runs in the asynchronous context
   * of the operation's caller. Background renewals and the polls of `watch` are not reported.
   */
  done?: (op: Operation, key: string, tookMs: number, error: unknown) => unknown;
  /** A renewal is overdue or has failed. The lock is still held, and the client keeps trying. */
  jeopardy?: (lock: Lock, why: Error) => unknown;
  /** A lock that was in jeopardy has been renewed. */
  safe?: (lock: Lock) => unknown;
  /** A lock can no longer be relied on. `why` is a LockLostError. */
  lost?: (lock: Lock, why: Error) => unknown;
  /** A session with the leader has started. */
  connected?: (address: string) => unknown;
  /** That session has ended. */
  disconnected?: (address: string, why: Error) => unknown;
}

export interface CallOptions {
  /** Cancels the call, which then rejects with the signal's reason, or with IndeterminateError. */
  signal?: AbortSignal;
}

export interface LockOptions extends CallOptions {
  /**
   * How long to wait for the key, up to 24 hours. 0 makes one immediate attempt. The default is 30 s, but at most a
   * third of `atLeastMs`.
   */
  waitMs?: number;
  /** How long the cluster keeps the lock after its last renewal, from 1 s to 24 hours. The default is 15 s. */
  leaseMs?: number;
  /** Makes the key a semaphore with at most this many holders, from 1 to 65535. */
  limit?: number;
  /** Takes a read lock. A plain lock on the same key is the write lock. */
  shared?: boolean;
  /** Shown to others by `holders` and `watch`. At most 1024 bytes, without a newline. */
  value?: string;
  /**
   * Keeps the key taken for this long after the grant, however soon the lock is released. Outages and stalls of the
   * cluster prolong it, so keep it well below a scheduled job's interval.
   */
  atLeastMs?: number;
  /**
   * Reports the function's result to the cluster, so that `holdfast jobs` lists the key. Only `withLock` takes it, with
   * `atLeastMs` and an exclusive lock.
   */
  listed?: boolean;
  /**
   * The maximum hold. This long after the grant the lock is lost and its renewal ends, so the key passes on within a
   * lease even if the work ignores `lock.signal`. Such work needs fencing. The default is 0, which is no limit.
   */
  atMostMs?: number;
  /** Whether to keep waiting with a new attempt when the leader or the connection fails. The default is true. */
  retry?: boolean;
  /** Whether to renew the lease in the background. The default is true. */
  autoRenew?: boolean;
}

export interface OnceOptions extends Omit<LockOptions, "limit" | "shared" | "atLeastMs" | "listed" | "autoRenew"> {
  /**
   * How long to wait for the runs of other machines, up to 24 hours. The default is an hour, or three times the sum of
   * `atMostMs` and `leaseMs` if that is longer. With a wait that is too short, no machine takes over a failed run.
   */
  waitMs?: number;
}

/** `ran` is false if the function was not called, because the job had succeeded within the period. */
export type OnceResult<T> = { ran: true; value: T } | { ran: false };

export interface ReleaseOptions {
  /** Ends the lock now, but keeps the key taken for this long, up to 24 hours. A negative delay counts as 0. */
  delayMs?: number;
}

/** What a lock on one key and a lock on several have in common. */
export interface Held {
  /** Whether the lock is still held. Reading it checks the clock, so it is accurate after any pause. */
  readonly held: boolean;
  /**
   * Aborts when the work must stop: with a LockLostError before the cluster can grant the key again, and on release.
   * Its `aborted`, `reason` and `throwIfAborted()` check the clock, as `held` does.
   */
  readonly signal: AbortSignal;
  /** Renews the lease now. It rejects with NotHeldError if the lock has ended. */
  renew(): Promise<void>;
  /**
   * Releases the lock. It rejects with LockLostError if the lock had been lost. Releasing twice is harmless. If the
   * options are refused, a lock that no function or block will release is no longer renewed, and ends with its lease.
   */
  release(options?: ReleaseOptions): Promise<void>;
}

export interface Lock extends Held {
  readonly key: string;
  /** The fencing token, which increases with every grant. Pass it to the resource that the lock protects. */
  readonly token: bigint;
  /** The lowest number from 0 that no other holder of the key had at the time of the grant. */
  readonly slot: number;
}

/** Several keys held as one. The loss of one is the loss of all. */
export interface LockSet extends Held {
  /** The keys in the order of their bytes, without duplicates. */
  readonly keys: readonly string[];
  /** Returns the fencing token of one of the keys. */
  token(key: string): bigint;
}

/** The state of a key on the leader. It may be stale, so never enter a critical section because of it. */
export interface KeyState {
  /** Oldest first; empty if the key is free. */
  holders: Holder[];
  waiters: number;
  /** Identifies the set of holders. It is 0 if a long list changed too often to be read as of one instant. */
  version: bigint;
}
