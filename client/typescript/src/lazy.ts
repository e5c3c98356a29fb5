// Functions whose body runs only after they have returned, which would be after the release of their lock.
//
// These rules are frozen. They infer from a result's shape whether it has work left, and each extension has also caught
// results that had none. A program with another kind of result awaits the work inside its function.

import { messageOf } from "./errors";

const REMEDY = "consume it inside an async function, or use acquire and release the lock when the iteration ends";
/** These iterate over data that already exists. */
const DATA_ITERATOR = /^(Array|Map|Set|String|RegExp String|URLSearchParams|Headers|FormData) Iterator$/;

type Inspected = Partial<Record<string | symbol, unknown>>;

/** The result of a function whose work has ended. */
export interface Finished<T> {
  /** Returns the result for the caller. */
  result(): T;
  /** The first promise in an array that was rejected. A job with one has failed. */
  rejection?: PromiseRejectedResult;
}

export function refuseGeneratorFunction(fn: unknown): void {
  if (String((fn as Inspected)[Symbol.toStringTag]).endsWith("GeneratorFunction")) {
    throw new TypeError(`the function is a generator, whose body would run without the lock; ${REMEDY}`);
  }
}

/** Goes by shape, because a generator that was compiled for an older runtime is a plain object. */
function isLazyIterator(result: unknown): boolean {
  if (typeof result !== "object" || result === null) return false;
  const value = result as Inspected;
  if (Symbol.asyncIterator in value) {
    const isStream = "pipe" in value || "pipeTo" in value;
    return !isStream; // a stream may be a connection
  }

  const isIterator = Symbol.iterator in value && typeof value.next === "function";
  return isIterator && !DATA_ITERATOR.test(String(value[Symbol.toStringTag]));
}

/** RxJS and its relatives. A subject only passes events on, and a store or a message client has no forEach. */
function isObservable(result: unknown): boolean {
  if (typeof result !== "object" || result === null) return false;
  const has = (method: string) => method in result && typeof (result as Inspected)[method] === "function";
  const isPiped = Boolean((result as Inspected).operator); // the result of a subject's pipe has next too
  const isSubject = (has("next") || has("onNext")) && !isPiped;
  return has("subscribe") && has("forEach") && !isSubject && !(Symbol.iterator in result);
}

/** A thenable does not count, because it may be a query that runs each time it is awaited. */
function isPromise(item: unknown): item is Promise<unknown> {
  return typeof item === "object" && Object.prototype.toString.call(item) === "[object Promise]";
}

/** Copies an array without visiting its holes, and replaces each promise with one that has the same outcome. */
function withNewPromises(promises: Promise<unknown>[]): unknown[] {
  const entries = Object.entries(promises).map(([index, promise]) => [index, promise.then()] as const);
  return Object.assign(new Array<unknown>(promises.length), Object.fromEntries(entries));
}

/**
 * Waits for the promises in an array, such as the result of `items.map(async ...)`. That marks their rejections as
 * handled, and nothing shows whether the program handles them too. So a rejection is reported in one of two ways.
 */
async function finishPromises(items: unknown[], warn: (message: string) => void): Promise<Finished<unknown[]>> {
  // The methods of an array visit every hole, which blocks the renewals for seconds if its indexes are IDs.
  const values = Object.values(items);
  const promises = values.filter(isPromise);
  const outcomes = await Promise.allSettled(promises);
  const failures = outcomes.filter((outcome) => outcome.status === "rejected");
  const [rejection] = failures;
  if (!rejection) return { result: () => items };

  // The promises are the whole result. With new ones, Node still reports the rejections that the caller ignores.
  if (promises.length === values.length) {
    return { result: () => withNewPromises(items as Promise<unknown>[]), rejection };
  }

  // In a result such as `[id, mail]`, the promise may have its own `catch`, and a new one would end the process.
  const others = failures.length > 1 ? `, and ${failures.length - 1} more` : "";
  const rejected = `a promise was rejected (${messageOf(rejection.reason)})${others}`;
  warn(`the function under a lock returned an array in which ${rejected}; `
    + "if that is handled, return the promise that `catch` returns");
  return { result: () => items, rejection };
}

/**
 * Waits for the work that the result of a function under a lock has started, and throws if it is a lazy iterator or
 * an observable.
 */
export async function finishWork<T>(result: T, warn: (message: string) => void): Promise<Finished<T>> {
  if (isLazyIterator(result)) {
    const { return: end } = result as Inspected;
    if (typeof end === "function") await end.call(result);
    throw new TypeError(`the function returned an iterator, whose work would run without the lock; ${REMEDY}`);
  }

  if (isObservable(result)) {
    throw new TypeError("the function returned an observable, whose work would run without the lock; "
      + "return lastValueFrom(observable), or await the work in the function");
  }

  if (Array.isArray(result)) return await finishPromises(result, warn) as Finished<T>;
  return { result: () => result };
}
