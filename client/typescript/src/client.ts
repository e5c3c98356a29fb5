import type { CallOptions, ClientOptions, Environment, KeyState, Lock, LockOptions, LockSet, ReleaseOptions } from "./api";
import { CLIENT_OPTIONS, configure } from "./config";
import { onDispose } from "./dispose";
import type { Disposes } from "./dispose";
import { readEnv } from "./env";
import { ClosedError, LockLostError, messageOf, quote, RefusedError, UnavailableError } from "./errors";
import { LockHandle, LockSetHandle } from "./handle";
import { listHolders } from "./holders";
import { checkCallback, checkDuration, checkKey, checkKeys, checkLockOptions, checkOptions, checkToken } from "./input";
import type { Callback, LockSettings } from "./input";
import { finishWork, isObservable } from "./lazy";
import { releaseAfterWork } from "./lock";
import type { HeldLock } from "./lock";
import { acquireAll, acquireOne } from "./lockset";
import type { HeldLockSet } from "./lockset";
import { call, keep, release, TRANSPORT_TIMEOUT_MS } from "./requests";
import { Runtime } from "./runtime";
import { aborted, backoff, now, onAbort, sleep } from "./time";
import type { Signals } from "./time";
import { MAX_SHORT_MS, RequestOp } from "./wire";

const OUTAGE_WARNING_AFTER_MS = 3000;
const OUTAGE_WARNING_EVERY_MS = 60_000;

/** `await using` closes the client. */
export interface Client extends Disposes {}

/** A client of one cluster. All its calls share one connection to the leader, which it opens on first use. */
export class Client {
  readonly #runtime: Runtime;
  #warnedOfObservable = false;

  /** `endpoints` are the nodes' client addresses, as an array or separated by commas or spaces. The default port is 7420. */
  constructor(endpoints: string | readonly string[], options: ClientOptions = {}) {
    this.#runtime = new Runtime(configure(endpoints, options));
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
    await runtime.keepAlive(runtime.observer.time("ping", "", () => call(runtime.connector, {
      name: () => "ping", deadline: now() + TRANSPORT_TIMEOUT_MS, signals: runtime.signals(options.signal), build: () => ({ op: RequestOp.Ping }),
    })));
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
    return this.#run(await this.#acquire(checkKey(key), checkLockOptions(options), options.signal), options, fn);
  }

  /** Like `withLock` for several keys, which it takes as `acquireAll` does. */
  withLocks<T>(keys: readonly string[], fn: (locks: LockSet) => T | PromiseLike<T>): Promise<T>;
  withLocks<T>(keys: readonly string[], options: LockOptions, fn: (locks: LockSet) => T | PromiseLike<T>): Promise<T>;
  async withLocks<T>(keys: readonly string[], ...args: Callback<LockSet, T>): Promise<T> {
    const [options, fn] = checkCallback(args);
    return this.#run(await this.#acquireAll(keys, options), options, fn);
  }

  /** Acquires a lock, which the caller must release, or declare with `await using`. `options.signal` cancels only the wait. */
  acquire(key: string, options?: LockOptions): Promise<Lock & Disposes>;
  /** Mocking libraries go by the last signature, so a test double need not be disposable. */
  acquire(key: string, options?: LockOptions): Promise<Lock>;
  async acquire(key: string, options: LockOptions = {}): Promise<Lock> {
    return new LockHandle(await this.#acquire(checkKey(key), checkLockOptions(options), options.signal));
  }

  /** Acquires every key or none, in an order that cannot deadlock. `waitMs` is the wait for all of them together. */
  acquireAll(keys: readonly string[], options?: LockOptions): Promise<LockSet & Disposes>;
  acquireAll(keys: readonly string[], options?: LockOptions): Promise<LockSet>;
  async acquireAll(keys: readonly string[], options: LockOptions = {}): Promise<LockSet> {
    return new LockSetHandle(await this.#acquireAll(keys, options));
  }

  /**
   * Runs a leader election. Among all candidates for the key, one at a time runs `lead`, which must stop when
   * `lock.signal` aborts. After a lost term the client campaigns again; otherwise the call ends as `lead` does.
   * It outlasts any outage of the cluster.
   */
  campaign<T>(key: string, lead: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  campaign<T>(key: string, options: Omit<LockOptions, "waitMs" | "retry">, lead: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  async campaign<T>(key: string, ...args: Callback<Lock, T>): Promise<T> {
    const [options, lead] = checkCallback(args);
    checkKey(key);
    const settings = { ...checkLockOptions(options), waitMs: MAX_SHORT_MS, retry: true };
    const runtime = this.#runtime;
    const signals = runtime.signals(options.signal);
    let warned = "";
    for (;;) {
      const waiting = new AbortController();
      void this.#warnOfOutages(key, [waiting.signal]);
      const lock = await this.#acquire(key, settings, options.signal).catch((error: unknown) => {
        waiting.abort();
        if (error instanceof RefusedError || error instanceof ClosedError) throw error;
        // A wrong address or certificate would otherwise keep the leader's work from running, in silence.
        if (error instanceof UnavailableError && error.message !== warned) runtime.observer.warn(`still campaigning: ${error.message}`);
        warned = messageOf(error);
      });
      waiting.abort();
      try {
        if (lock) return await this.#run(lock, options, lead);
      } catch (error) {
        // A LockLostError of another lock, which lead has let through, is a failure like any other.
        if (!lock?.lost) throw error;
        if (!aborted(signals)) runtime.observer.warn(`campaigning again: ${messageOf(error)}`);
      }
      await runtime.keepAlive(sleep(backoff(4, 200), signals));
      aborted(signals)?.throwIfAborted();
    }
  }

  /** Returns the holders of a key and the number of its waiters. */
  async holders(key: string, options: CallOptions = {}): Promise<KeyState> {
    checkOptions(options, ["signal"]);
    const runtime = this.#runtime;
    checkKey(key);
    return runtime.keepAlive(runtime.observer.time("holders", key, () => listHolders(runtime.connector, key, 0n, runtime.signals(options.signal))));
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
      await sleep(backoff(4, 200), signals);
    });
    for (;;) {
      const state = await runtime.queue(poll);
      if (!state || (known !== 0n && state.version === known)) continue;
      known = state.version;
      yield state;
    }
  }

  /** Releases a lock by its token, which may come from another process. */
  async release(key: string, token: bigint | string, options: ReleaseOptions & CallOptions = {}): Promise<void> {
    checkOptions(options, ["delayMs", "signal"]);
    const runtime = this.#runtime;
    const grant = { key: checkKey(key), token: checkToken(token), generation: runtime.connector.generation };
    const delayMs = checkDuration("delayMs", options.delayMs ?? 0);
    const signals = runtime.signals(options.signal);
    aborted(signals)?.throwIfAborted();
    for (const lock of runtime.locks) {
      if (lock.token === grant.token && lock.key === key) lock.lose("it was released by its token");
    }
    const send = () => release(runtime.connector, grant, delayMs && now() + delayMs, options.signal && [options.signal]);
    await runtime.keepAlive(runtime.observer.time("release", key, send));
  }

  /** Renews a lock by its token. The new lease counts from no earlier than this call. */
  async renew(key: string, token: bigint | string, options: { leaseMs: number } & CallOptions): Promise<void> {
    checkOptions(options, ["leaseMs", "signal"]);
    const runtime = this.#runtime;
    const grant = { key: checkKey(key), token: checkToken(token), generation: runtime.connector.generation };
    const leaseMs = checkDuration("leaseMs", options.leaseMs, 1000);
    const send = () => keep(runtime.connector, grant, leaseMs, now() + TRANSPORT_TIMEOUT_MS, runtime.signals(options.signal));
    await runtime.keepAlive(runtime.observer.time("renew", key, send));
  }

  /**
   * Cancels waiting calls, marks all locks as lost, and waits up to 2 s for releases and for the functions of `withLock`,
   * `withLocks` and `campaign`. The key of such a function is renewed until it ends, and then released. So is that of
   * an `await using` block, and other keys expire with their leases; `releaseOnClose` releases both kinds at once.
   */
  close(): Promise<void> {
    return this.#runtime.close();
  }

  #acquire(key: string, settings: LockSettings, signal: AbortSignal | undefined): Promise<HeldLock> {
    const runtime = this.#runtime;
    return runtime.observer.time("acquire", key, () => runtime.queue(() => acquireOne(runtime, key, settings, runtime.signals(signal))));
  }

  #acquireAll(keys: readonly string[], options: LockOptions): Promise<HeldLockSet> {
    const runtime = this.#runtime;
    return runtime.queue(() => acquireAll(runtime, checkKeys(keys), checkLockOptions(options), runtime.signals(options.signal)));
  }

  /** Warns while there is no leader, because a campaign reports that in no other way. */
  async #warnOfOutages(key: string, signals: Signals): Promise<void> {
    const { connector, observer } = this.#runtime;
    for (await sleep(1000, signals); !aborted(signals); await sleep(1000, signals)) {
      try {
        await connector.awaitLeader(now() + OUTAGE_WARNING_AFTER_MS, signals);
      } catch (error) {
        if (!aborted(signals)) observer.warn(`still campaigning for ${quote(key)}: ${messageOf(error)}`);
        await sleep(OUTAGE_WARNING_EVERY_MS, signals);
      }
    }
  }

  /** Calls `fn` under a lock, and then releases it. */
  #run<L extends HeldLock | HeldLockSet, T>(lock: L, options: LockOptions, fn: (lock: L) => T | PromiseLike<T>): Promise<T> {
    return this.#runtime.trackJob(this.#runAndRelease(lock, options, fn));
  }

  async #runAndRelease<L extends HeldLock | HeldLockSet, T>(lock: L, options: LockOptions, fn: (lock: L) => T | PromiseLike<T>): Promise<T> {
    const runtime = this.#runtime;
    const { signal } = options;
    lock.notifyNearExpiry();
    if (lock.lost || signal?.aborted) {
      await runtime.briefly(lock.discard());
      throw lock.lost ?? signal?.reason;
    }
    lock.guardJob();
    const unlink = signal && onAbort(signal, () => lock.interrupt(signal.reason));
    const [result] = await Promise.allSettled([(async () => finishWork(await fn(lock)))()]);
    unlink?.();

    let failure: unknown = lock.lost;
    try {
      await releaseAfterWork(lock, runtime);
    } catch (error) {
      failure ??= error;
    }
    if (result.status === "rejected") {
      if (!(failure instanceof LockLostError) || result.reason === failure) throw result.reason;
      throw new LockLostError(failure.message, { cause: result.reason });
    }
    if (failure) throw failure;
    const value = result.value();
    if (isObservable(value)) this.#warnOfObservable("keys" in lock ? lock.keys : [lock.key]);
    return value;
  }

  /** Warns once. An observable is no error, because the work that needs the lock may be done. */
  #warnOfObservable(keys: readonly string[]): void {
    if (this.#warnedOfObservable) return;
    this.#warnedOfObservable = true;
    this.#runtime.observer.warn(`the function under the lock on ${keys.map(quote).join(", ")} returned an observable, `
      + "whose deferred work runs without the lock; if that work needs the lock, return lastValueFrom(observable)");
  }
}

onDispose(Client, (client) => client.close());
