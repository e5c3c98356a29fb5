// What the calls and locks of one client share. Sockets and timers never keep the process alive; keepAlive does.

import type { Operation } from "./api";
import type { Config } from "./config";
import { Connector } from "./connector";
import { readEnclosing } from "./enclosing";
import { BusyError, ClosedError } from "./errors";
import { NextTickWarning } from "./nexttick";
import type { Observer } from "./observer";
import { startTimer } from "./realtime";
import type { Timer } from "./realtime";
import { Releaser } from "./release";
import { now, sleep, until } from "./time";
import type { Signals } from "./time";

/** The server stops reading a session that has 16,384 unanswered requests, which would block renewals. */
const MAX_WAITING = 12_288;
const CLOSE_TIMEOUT_MS = 2000;
/** How long a call waits for a release whose result does not matter to it. */
const BRIEF_WAIT_MS = 500;
const TICK_MS = 250;

/** What the client as a whole needs of a held lock. */
interface Tracked {
  readonly key: string;
  readonly token: bigint;
  readonly validUntil: number;
  /** Set if the caller, and not the end of a function, is to release it. */
  readonly handle?: object;
  checkExpiry(): void;
  reportLeak(): void;
  warnIfStillRenewed(): void;
  markTold(): void;
  giveUp(why: string): void;
  lose(why: string): void;
  release(): Promise<void>;
}

export class Runtime {
  readonly connector: Connector;
  readonly releaser: Releaser;
  readonly observer: Observer;
  readonly nextTickWarning: NextTickWarning;
  readonly enclosing = readEnclosing();
  /** Those that are held, or lost but still taken for work that may be running. */
  readonly locks = new Set<Tracked>();

  readonly #closing = new AbortController();
  readonly #calls = new Set<Promise<unknown>>();
  /** The functions that run under a lock, each until its release has ended. */
  readonly #jobs = new Set<Promise<unknown>>();
  #waiting = 0;
  /**
   * Checks all leases, because their own timers stop while the machine is suspended. While it is referenced, it is also
   * what keeps the process alive.
   */
  #ticker?: Timer;
  #closed?: Promise<void>;

  constructor(config: Config) {
    this.observer = config.observer;
    this.nextTickWarning = new NextTickWarning(config.observer);
    this.connector = new Connector(config, (reason) => this.locks.forEach((lock) => lock.lose(reason)));
    this.releaser = new Releaser(this.connector);
  }

  /** Whether `close` has been called. */
  get closing(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Returns the signals that end a call: the caller's, and the one for closing the client. */
  signals(caller: AbortSignal | undefined): Signals {
    return caller ? [caller, this.#closing.signal] : [this.#closing.signal];
  }

  track(lock: Tracked): void {
    this.locks.add(lock);
    this.#startTicker();
    if (this.closing) lock.lose("the client was closed");
  }

  /** Keeps the process alive until the promise settles, and returns it. */
  keepAlive<T>(call: Promise<T>): Promise<T> {
    this.#calls.add(call);
    this.#startTicker().ref();

    const done = () => {
      this.#calls.delete(call);
      this.#allowExitIfIdle();
    };
    call.then(done, done);
    return call;
  }

  /** Runs an operation for which a caller waits, and reports its end to the observer. */
  perform<T>(op: Operation, key: string, start: () => Promise<T>): Promise<T> {
    return this.keepAlive(this.observer.time(op, key, start));
  }

  /** Runs a call that may wait on the server. */
  async queue<T>(start: () => Promise<T>): Promise<T> {
    if (this.#waiting >= MAX_WAITING) {
      throw new BusyError(`this client has ${MAX_WAITING} waiting calls; use several clients`);
    }

    this.#waiting++;
    try {
      return await this.keepAlive(start());
    } finally {
      this.#waiting--;
    }
  }

  /**
   * Keeps the connection open for a function under a lock, even after `close`, so that its key can be released. It
   * keeps the process alive only until `close`: from then on, the client has nothing left to tell the function.
   */
  async trackJob<T>(work: Promise<T>): Promise<T> {
    this.#jobs.add(work);
    if (!this.closing) this.#startTicker().ref();
    try {
      return await work;
    } finally {
      this.#jobs.delete(work);
      this.#allowExitIfIdle();
    }
  }

  /** Waits a moment for work whose result does not matter. */
  briefly(work: Promise<unknown>): Promise<void> {
    // After close the process may be about to exit, which would cut the work short.
    const timeoutMs = this.closing ? CLOSE_TIMEOUT_MS : BRIEF_WAIT_MS;
    return this.keepAlive(until(work, now() + timeoutMs));
  }

  /**
   * Makes `close` and the exit of the process wait a moment for work that no caller awaits. The work goes on after
   * that.
   */
  cleanUp(work: Promise<unknown>): void {
    void this.keepAlive(until(work, now() + CLOSE_TIMEOUT_MS));
  }

  close(): Promise<void> {
    this.#closed ??= this.keepAlive(this.#close());
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#closing.abort(new ClosedError("the client is closed"));
    const locks = [...this.locks];
    locks.forEach((lock) => lock.markTold()); // the program ends them itself
    locks.forEach((lock) => lock.giveUp("the client was closed"));
    if (this.connector.config.releaseOnClose) {
      const withHandles = locks.filter((lock) => lock.handle);
      for (const lock of withHandles) this.cleanUp(lock.release());
    }
    if (this.releaser.retrying && this.connector.session) this.cleanUp(this.releaser.retrying);

    // This call is among #calls too, and must not wait for itself.
    const deadline = now() + CLOSE_TIMEOUT_MS;
    const others = () => [...this.#calls, ...this.#jobs].filter((call) => call !== this.#closed);
    do {
      await until(Promise.allSettled(others()), deadline);
    } while (others().length > 0 && now() < deadline); // a call can leave a clean-up behind

    if (this.#jobs.size === 0 && this.locks.size === 0) this.connector.close();
    else void this.#disconnectAfterJobs(locks);
  }

  /** Keeps the sessions for as long as a function or block needs them to renew or release its key. */
  async #disconnectAfterJobs(locks: Tracked[]): Promise<void> {
    do {
      await sleep(TICK_MS, []);
    } while (this.locks.size > 0);

    // What remains are releases in flight, and functions whose keys are not renewed.
    const leasesEnd = locks.reduce((time, lock) => Math.max(time, lock.validUntil), now() + CLOSE_TIMEOUT_MS);
    await until(Promise.allSettled([...this.#calls, ...this.#jobs]), leasesEnd);
    this.connector.close();
  }

  get #needsProcess(): boolean {
    const jobNeedsIt = this.#jobs.size > 0 && !this.closing;
    return this.#calls.size > 0 || jobNeedsIt;
  }

  #allowExitIfIdle(): void {
    if (!this.#needsProcess) this.#ticker?.unref();
  }

  #startTicker(): Timer {
    this.#ticker ??= startTimer(() => this.#tick(), TICK_MS);
    return this.#ticker;
  }

  #tick(): void {
    for (const lock of this.locks) {
      lock.checkExpiry();
      lock.reportLeak();
      lock.warnIfStillRenewed();
    }

    if (this.locks.size > 0 || this.#needsProcess) this.#ticker?.refresh();
    else this.#ticker = undefined;
  }
}
