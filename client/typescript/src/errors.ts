// The errors that callers see, and the helpers for their messages.

/** The base class of every error that the client reports. `code` is stable; the message is not. */
export abstract class HoldfastError extends Error {
  abstract readonly code: string;

  constructor(message: string, options?: { cause?: unknown }) {
    super(message, options);
    Object.defineProperty(this, "name", { value: new.target.name, configurable: true, writable: true });
  }
}

/**
 * The leader has answered that the key stayed taken, and the caller does not hold the lock. After a retry, a grant to
 * an earlier attempt that still waits for a disk can keep the key taken for a lease.
 */
export class TimeoutError extends HoldfastError {
  readonly code = "timeout";
}

/** A queue or the server is full. The lock was definitely not granted. */
export class BusyError extends HoldfastError {
  readonly code = "busy";
}

/** The request may have been executed. After an acquire, do not enter the critical section. */
export class IndeterminateError extends HoldfastError {
  readonly code = "indeterminate";
}

/** The token is not an active grant of the key. */
export class NotHeldError extends HoldfastError {
  readonly code = "not_held";
}

/** A lock of this client ended before it was released, or is about to. */
export class LockLostError extends NotHeldError {}

/** The client or the server rejected the request, which was not executed. Repeating it will not help. */
export class RefusedError extends HoldfastError {
  readonly code = "refused";
}

/** The nodes are too old for this client. */
export class UnsupportedError extends RefusedError {}

/** No leader was reached in time. The request was definitely not executed. */
export class UnavailableError extends HoldfastError {
  readonly code = "unavailable";
}

/** A node belongs to another cluster than expected. No request was sent to it. */
export class WrongClusterError extends UnavailableError {}

/** The client is closed. The request was definitely not executed. */
export class ClosedError extends HoldfastError {
  readonly code = "closed";
}

/** The leader cannot tell whether the job of `once` has been completed. The function was not called. */
export class UnknownRunError extends HoldfastError {
  readonly code = "unknown_run";
}

/** The function of `once` has succeeded, but the cluster has not confirmed a record of that. The job may run again. */
export class NotRecordedError extends HoldfastError {
  readonly code = "not_recorded";
}

const CLASSES = {
  BusyError, ClosedError, HoldfastError, IndeterminateError, LockLostError, NotHeldError, NotRecordedError,
  RefusedError, TimeoutError, UnavailableError, UnknownRunError, UnsupportedError, WrongClusterError,
};

/** For each class, a property of its prototype that is the same in every copy of the package. */
const brands = new Map<unknown, symbol>();

for (const [name, kind] of Object.entries(CLASSES)) {
  // An error is named after its class, and a minifier renames classes.
  Object.defineProperty(kind, "name", { value: name });

  const brand = Symbol.for(`holdfast.${name}`);
  brands.set(kind, brand);
  Object.defineProperty(kind.prototype, brand, { value: true });
}

/**
 * Makes `instanceof` accept the errors of another copy of the package, as when the bundles of Next.js share a client
 * through globalThis. Any other subclass inherits this method, but has no brand, and so gets the usual test.
 */
function hasInstance(this: unknown, value: unknown): boolean {
  const brand = brands.get(this);
  if (brand === undefined) return Function.prototype[Symbol.hasInstance].call(this, value);

  const prototype: unknown = Object(value) === value ? Object.getPrototypeOf(value) : null;
  return prototype !== null && brand in (prototype as object);
}

Object.defineProperty(HoldfastError, Symbol.hasInstance, { value: hasInstance, configurable: true, writable: true });

/** Quotes text for a message, with control and format characters escaped. */
export function quote(text: string): string {
  return printable(JSON.stringify(text));
}

export function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (c) => `\\u{${c.codePointAt(0)?.toString(16)}}`);
}

export function messageOf(error: unknown): string {
  if (error instanceof Error) return error.message;

  try {
    return String(error);
  } catch {
    return "an object without a usable toString"; // a program can throw anything, such as Object.create(null)
  }
}

/** Returns the error for a refusal of the named operation. */
export function refusal(operation: string, reply: { code: number; text: string }): RefusedError {
  return new RefusedError(`${operation}: refused with code ${reply.code}: ${printable(reply.text)}`);
}
