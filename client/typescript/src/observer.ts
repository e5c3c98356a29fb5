// Logging and hooks. The caller's code runs in a microtask, never in the middle of the client's, and its failures
// become warnings.

import type { ClientOptions, Hooks, Logger, Operation } from "./api";
import { messageOf, printable, quote, RefusedError } from "./errors";
import { runHook } from "./hookrun";
import { checkOptions } from "./input";
import { debuglog } from "./node";
import { now } from "./time";

const HOOKS = ["done", "jeopardy", "safe", "lost", "connected", "disconnected"] as const;
const LEVELS = ["debug", "info", "warn"] as const;

const debug = debuglog("holdfast");

export class Observer {
  /** Whether anything receives log records or events. Otherwise they need not be prepared. */
  readonly active: boolean;
  readonly #hooks: Hooks;
  readonly #logger?: Logger;
  readonly #onWarning?: (message: string) => void;

  constructor({ hooks = {}, logger, onWarning }: ClientOptions) {
    checkOptions(hooks, HOOKS);
    for (const name of HOOKS) {
      if (hooks[name] !== undefined && typeof hooks[name] !== "function") {
        throw new RefusedError(`hooks.${name} must be a function`);
      }
    }
    if (logger !== undefined && LEVELS.some((level) => typeof logger?.[level] !== "function")) {
      throw new RefusedError("the logger must have the methods debug, info and warn, as console does");
    }

    this.#hooks = hooks;
    this.#logger = logger;
    this.#onWarning = onWarning;
    this.active = logger !== undefined || debug.enabled || HOOKS.some((name) => hooks[name]);
  }

  /** Reports what no call can. */
  warn(message: string): void {
    this.log("warn", () => message);
    this.#warn(message);
  }

  log(level: keyof Logger, describe: () => string): void {
    const logger = this.#logger;
    if (!logger && !debug.enabled) return;

    const message = printable(describe());
    debug("%s", message);
    if (logger) this.#guard("the logger", () => logger[level](`holdfast: ${message}`));
  }

  emit<Name extends keyof Hooks>(name: Name, ...args: Parameters<NonNullable<Hooks[Name]>>): void {
    const hook = this.#hooks[name];
    if (hook) this.#guard(`hooks.${name}`, () => runHook(() => Reflect.apply(hook, this.#hooks, args)));
  }

  /** Starts an operation and reports its end, in the asynchronous context of its caller. */
  time<T>(op: Operation, key: string, start: () => Promise<T>): Promise<T> {
    if (!this.active) return start();

    const since = now();
    const done = (error?: unknown) => {
      const tookMs = now() - since;
      const result = error === undefined ? "succeeded" : `failed (${messageOf(error)})`;
      this.log("debug", () => {
        const subject = key ? `${op} ${quote(key)}` : op;
        return `${subject} ${result} after ${tookMs.toFixed(1)} ms`;
      });
      this.emit("done", op, key, tookMs, error);
    };

    const operation = start();
    operation.then(() => done(), done);
    return operation;
  }

  #warn(message: string): void {
    const onWarning = this.#onWarning;
    void Promise.resolve().then(() => {
      if (onWarning) return onWarning(message);
      return process.emitWarning(message, "HoldfastWarning");
    });
  }

  /** Runs the caller's code in a microtask. Its failure is not logged, because the logger may be what has failed. */
  #guard(name: string, callback: () => unknown): void {
    Promise.resolve().then(callback).catch((error: unknown) => this.#warn(`${name} failed: ${messageOf(error)}`));
  }
}
