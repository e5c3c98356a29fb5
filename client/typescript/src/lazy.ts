// Functions whose body runs only after they have returned, which would be after the release of their lock.

const REMEDY = "consume it inside an async function, or use acquire and release the lock when the iteration ends";
/** These iterate over data that already exists. */
const DATA_ITERATOR = /^(Array|Map|Set|String|RegExp String|URLSearchParams|Headers|FormData) Iterator$/;

type Inspected = Partial<Record<string | symbol, unknown>>;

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
function withNewPromises(items: unknown[]): unknown[] {
  const entries = Object.entries(items).map(([index, item]) => [index, isPromise(item) ? item.then() : item] as const);
  return Object.assign(new Array<unknown>(items.length), Object.fromEntries(entries));
}

/**
 * Waits for the work that the result of a function under a lock has started, and throws if it is a lazy iterator or
 * an observable. It resolves to a function that returns the result for the caller.
 */
export async function finishWork<T>(result: T): Promise<() => T> {
  if (isLazyIterator(result)) {
    const { return: end } = result as Inspected;
    if (typeof end === "function") await end.call(result);
    throw new TypeError(`the function returned an iterator, whose work would run without the lock; ${REMEDY}`);
  }

  if (isObservable(result)) {
    throw new TypeError("the function returned an observable, whose work would run without the lock; "
      + "return lastValueFrom(observable), or await the work in the function");
  }

  // Such as the result of `items.map(async ...)`, or of a callback that returns a promise for only some items.
  if (Array.isArray(result)) {
    // The methods of an array visit every hole, which blocks the renewals for seconds if its indexes are IDs.
    const outcomes = await Promise.allSettled(Object.values(result).filter(isPromise));
    const failed = outcomes.some(({ status }) => status === "rejected");
    // Waiting has marked the rejections as handled. With new promises, Node still reports those that the caller
    // ignores.
    if (failed) return () => withNewPromises(result) as T;
  }
  return () => result;
}
