// The public API. Each method validates its arguments, and hands the work on.

import type {
  CallOptions, ClientOptions, Environment, KeyState, Lock, LockOptions, LockSet, OnceOptions, OnceResult,
  ReleaseOptions,
} from "./api";
import { call, TRANSPORT_TIMEOUT_MS } from "./call";
import { Campaign } from "./campaign";
import { CLIENT_OPTIONS, configure } from "./config";
import { acquireAll, acquireIfDue, acquireOne } from "./deliver";
import { onDispose } from "./dispose";
import type { Disposes } from "./dispose";
import { readEnv } from "./env";
import { UnavailableError } from "./errors";
import { LockHandle, LockSetHandle } from "./handle";
import { listHolders, readLease } from "./holders";
import {
  checkCallback, checkDelay, checkDuration, checkKey, checkKeys, checkLockOptions, checkOptions, checkToken,
} from "./input";
import type { Callback, LockSettings } from "./input";
import { JobRunner } from "./job";
import type { HeldLock } from "./lock";
import type { HeldLockSet } from "./lockset";
import { monotonic } from "./realtime";
import { keep, release } from "./requests";
import type { GrantRef } from "./requests";
import { Runtime } from "./runtime";
import { checkOnce, checkWithLockOptions } from "./scheduled";
import { aborted, jitter, now, sleep } from "./time";
import { MAX_SHORT_MS, RequestOp } from "./wire";

/** The longest pause before a watch tries again during an outage. */
const WATCH_PAUSE_MS = 200;

/** `await using` closes the client. */
export interface Client extends Disposes {}

/** A client of one cluster. All its calls share one connection to the leader, which it opens on first use. */
export class Client {
  readonly #runtime: Runtime;
  readonly #jobs: JobRunner;

  /**
   * `endpoints` are the nodes' client addresses, as an array or separated by commas or spaces. The default port is
   * 7420.
   */
  constructor(endpoints: string | readonly string[], options: ClientOptions = {}) {
    this.#runtime = new Runtime(configure(endpoints, options));
    this.#jobs = new JobRunner(this.#runtime);
  }

  /**
   * Returns a client for the variables that the holdfast command reads: `HOLDFAST_ENDPOINTS`, which is required,
   * `HOLDFAST_TLS_CA`, `HOLDFAST_TLS_CERT`, `HOLDFAST_TLS_KEY`, `HOLDFAST_SECRET_FILE`, `HOLDFAST_CLUSTER_NAME` and
   * `HOLDFAST_CONNECT_TIMEOUT`. Options take precedence. The files are read again for each connection.
   */
  static fromEnv(options: ClientOptions = {}, env: Environment = process.env): Client {
    checkOptions(options, CLIENT_OPTIONS);
    const found = readEnv(env, options);
    const client = new Client(found.endpoints, found.options);
    Object.assign(client.#runtime.connector.config, found.credentials);
    return client;
  }

  /** The name and ID of the cluster, once a node has presented them. */
  get cluster(): { name: string; id: string } | undefined {
    const { identity } = this.#runtime.connector;
    return identity && { name: identity.name, id: identity.id };
  }

  /** Waits up to 5 s for the leader to answer. */
  async ping(options: CallOptions = {}): Promise<void> {
    checkOptions(options, ["signal"]);
    const runtime = this.#runtime;
    await runtime.perform("ping", "", () => call(runtime.connector, {
      name: () => "ping",
      deadline: now() + TRANSPORT_TIMEOUT_MS,
      signals: runtime.signals(options.signal),
      build: () => ({ op: RequestOp.Ping }),
    }));
  }

  /**
   * Holds a lock while `fn` runs, and resolves to its result. `lock.signal` aborts a fifth of the lease (at most 2 s)
   * before the lock is lost, and when `options.signal` aborts. After a loss, the call rejects with LockLostError.
   * It rejects with TypeError if `fn` is a generator or returns one, whose work would run after the release.
   */
  withLock<T>(key: string, fn: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  withLock<T>(key: string, options: LockOptions, fn: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  async withLock<T>(key: string, ...args: Callback<Lock, T>): Promise<T> {
    const [options, fn] = checkCallback(args);
    const lock = await this.#acquire(checkKey(key), checkWithLockOptions(options), options.signal);
    return this.#jobs.run(lock, fn, options.signal);
  }

  /**
   * Completes a scheduled job on one of the machines that call it. It runs `fn` as `withLock` does, unless the job has
   * succeeded within the last `periodMs`. The other machines wait, and one takes over if `fn` throws, is cancelled or
   * loses its lock. The call then rejects with the error of `fn`, or else with the loss or the signal's reason.
   */
  async once<T>(
    key: string,
    periodMs: number,
    fn: (lock: Lock) => T | PromiseLike<T>,
    options: OnceOptions = {},
  ): Promise<OnceResult<T>> {
    const runtime = this.#runtime;
    const settings = checkOnce(key, periodMs, fn, options);
    const acquire = () => acquireIfDue(runtime, key, settings, runtime.signals(options.signal));
    const lock = await runtime.observer.time("acquire", key, () => runtime.queue(acquire));
    if (!lock) return { ran: false };

    return { ran: true, value: await this.#jobs.runOnce(lock, settings, fn, options.signal) };
  }

  /** Like `withLock` for several keys, which it takes as `acquireAll` does. */
  withLocks<T>(keys: readonly string[], fn: (locks: LockSet) => T | PromiseLike<T>): Promise<T>;
  withLocks<T>(keys: readonly string[], options: LockOptions, fn: (locks: LockSet) => T | PromiseLike<T>): Promise<T>;
  async withLocks<T>(keys: readonly string[], ...args: Callback<LockSet, T>): Promise<T> {
    const [options, fn] = checkCallback(args);
    const locks = await this.#acquireAll(keys, options);
    return this.#jobs.run(locks, fn, options.signal);
  }

  /**
   * Acquires a lock, which the caller must release, or declare with `await using`. `options.signal` cancels only the
   * wait.
   */
  acquire(key: string, options?: LockOptions): Promise<Lock & Disposes>;
  /** Mocking libraries go by the last signature, so a test double need not be disposable. */
  acquire(key: string, options?: LockOptions): Promise<Lock>;
  async acquire(key: string, options: LockOptions = {}): Promise<Lock> {
    const lock = await this.#acquire(checkKey(key), checkLockOptions(options), options.signal);
    return new LockHandle(lock);
  }

  /** Acquires every key or none, in an order that cannot deadlock. `waitMs` is the wait for all of them together. */
  acquireAll(keys: readonly string[], options?: LockOptions): Promise<LockSet & Disposes>;
  acquireAll(keys: readonly string[], options?: LockOptions): Promise<LockSet>;
  async acquireAll(keys: readonly string[], options: LockOptions = {}): Promise<LockSet> {
    const locks = await this.#acquireAll(keys, options);
    return new LockSetHandle(locks);
  }

  /**
   * Runs a leader election. Among all candidates for the key, one at a time runs `lead`, which must stop when
   * `lock.signal` aborts. After a lost term the client campaigns again; otherwise the call ends as `lead` does.
   * It outlasts any outage of the cluster.
   */
  campaign<T>(key: string, lead: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  campaign<T>(
    key: string,
    options: Omit<LockOptions, "waitMs" | "retry">,
    lead: (lock: Lock) => T | PromiseLike<T>,
  ): Promise<T>;
  async campaign<T>(key: string, ...args: Callback<Lock, T>): Promise<T> {
    const [options, lead] = checkCallback(args);
    checkKey(key);
    const settings = { ...checkLockOptions(options), waitMs: MAX_SHORT_MS, retry: true };

    const signals = this.#runtime.signals(options.signal);
    const campaign = new Campaign(this.#runtime, key, () => this.#acquire(key, settings, options.signal));
    return campaign.run(signals, (lock) => this.#jobs.run(lock, lead, options.signal));
  }

  /** Returns the holders of a key and the number of its waiters. */
  async holders(key: string, options: CallOptions = {}): Promise<KeyState> {
    checkOptions(options, ["signal"]);
    checkKey(key);

    const runtime = this.#runtime;
    const signals = runtime.signals(options.signal);
    return runtime.perform("holders", key, () => listHolders(runtime.connector, key, 0n, signals));
  }

  /**
   * Yields the state of a key, and again whenever its holders have changed. A slow consumer skips intermediate
   * states. It outlasts any outage of the cluster.
   */
  async *watch(key: string, options: CallOptions = {}): AsyncGenerator<KeyState, void, undefined> {
    checkKey(key);
    checkOptions(options, ["signal"]);
    const runtime = this.#runtime;
    const signals = runtime.signals(options.signal);

    let known = 0n;
    const poll = () => listHolders(runtime.connector, key, known, signals).catch(async (error: unknown) => {
      if (!(error instanceof UnavailableError) || aborted(signals)) throw error;
      await sleep(jitter(WATCH_PAUSE_MS), signals);
    });

    for (;;) {
      const state = await runtime.queue(poll);
      if (!state) continue; // the cluster was unavailable
      // Version 0 identifies no set of holders, so such a state always counts as new.
      const unchanged = known !== 0n && state.version === known;
      if (unchanged) continue;

      known = state.version;
      yield state;
    }
  }

  /** Releases a lock by its token, which may come from another process. */
  async release(key: string, token: bigint | string, options: ReleaseOptions & CallOptions = {}): Promise<void> {
    checkOptions(options, ["delayMs", "signal"]);
    const runtime = this.#runtime;
    const grant = this.#grantRef(key, token);
    const delayMs = checkDelay(options.delayMs);
    const signals = runtime.signals(options.signal);
    aborted(signals)?.throwIfAborted();

    // If this client holds the lock, its holder is told to stop before the key is free.
    for (const lock of runtime.locks) {
      if (lock.token === grant.token && lock.key === key) lock.lose("it was released by its token");
    }

    const holdUntil = delayMs > 0 ? monotonic() + delayMs : 0;
    const callerSignals = options.signal ? [options.signal] : []; // close waits for a release, and does not cancel it
    await runtime.perform("release", key, () => release(runtime.connector, grant, holdUntil, callerSignals));
  }

  /** Renews a lock by its token. The new lease counts from no earlier than this call. */
  renew(key: string, token: bigint | string, options: { leaseMs: number } & CallOptions): Promise<void>;
  /** Without `leaseMs`, it renews for as long as the lock was last acquired or renewed. */
  renew(key: string, token: bigint | string, options?: { leaseMs?: number } & CallOptions): Promise<void>;
  async renew(key: string, token: bigint | string, options: { leaseMs?: number } & CallOptions = {}): Promise<void> {
    checkOptions(options, ["leaseMs", "signal"]);
    const runtime = this.#runtime;
    const grant = this.#grantRef(key, token);
    const namedMs = options.leaseMs === undefined ? undefined : checkDuration("leaseMs", options.leaseMs, 1000);

    const deadline = now() + TRANSPORT_TIMEOUT_MS;
    const signals = runtime.signals(options.signal);
    await runtime.perform("renew", key, async () => {
      const leaseMs = namedMs ?? await readLease(runtime.connector, grant, deadline, signals);
      await keep(runtime.connector, grant, leaseMs, deadline, signals);
    });
  }

  /**
   * Cancels waiting calls, marks all locks as lost, and waits up to 2 s for releases and for the functions of
   * `withLock`, `withLocks`, `once` and `campaign`. The key of such a function is renewed until it ends, and then
   * released. So is that of an `await using` block, and other keys expire with their leases; `releaseOnClose` releases
   * both kinds at once.
   */
  close(): Promise<void> {
    return this.#runtime.close();
  }

  #acquire(key: string, settings: LockSettings, signal: AbortSignal | undefined): Promise<HeldLock> {
    const runtime = this.#runtime;
    const acquire = () => acquireOne(runtime, key, settings, runtime.signals(signal));
    return runtime.observer.time("acquire", key, () => runtime.queue(acquire));
  }

  #acquireAll(keys: readonly string[], options: LockOptions): Promise<HeldLockSet> {
    const runtime = this.#runtime;
    return runtime.queue(() => {
      const sortedKeys = checkKeys(keys);
      const settings = checkLockOptions(options);
      return acquireAll(runtime, sortedKeys, settings, runtime.signals(options.signal));
    });
  }

  /** A caller's token is taken to be of the cluster that is at the endpoints now. */
  #grantRef(key: string, token: bigint | string): GrantRef {
    return { key: checkKey(key), token: checkToken(token), generation: this.#runtime.connector.generation };
  }
}

onDispose(Client, (client) => client.close());
