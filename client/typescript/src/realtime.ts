// Timers and clocks that a test's mocks do not affect. The cluster's leases run in real time, so the client's must too.
// Saving the functions here is enough for mocks that are installed later; the rest of the file deals with earlier ones.

import { loadVm, os, performance, scheduler, Socket, timers } from "./node";

export type Timer = NodeJS.Timeout;
type StartTimer = (callback: () => void, ms: number) => Timer;
type TimerClass = new (callback: () => void, ms: number, args: undefined, repeats: boolean, hasRef: boolean) => Timer;

const { setTimeout, clearTimeout, setImmediate } = timers;
const { nextTick } = process;

function isNative(fn: () => number): boolean {
  return /^function \w+\(\) \{\s*\[native code\]/.test(Function.prototype.toString.call(fn));
}

/**
 * Sinon replaces performance.now and process.hrtime, but not process.uptime. Deno computes that from performance.now,
 * whose original is still on the prototype there.
 */
function chooseMonotonic(): () => number {
  const { uptime } = process;
  if (isNative(uptime)) return () => uptime() * 1000;

  const { now = performance.now } = Object.getPrototypeOf(performance) as Partial<typeof performance>;
  return now.bind(performance);
}

/** Returns a time in milliseconds that never runs ahead, and may stop while the machine is suspended. */
export const monotonic = chooseMonotonic();

/** Returns the class of Node's own timers, if it can be found. A socket's idle timer is created without setTimeout. */
function findTimerClass(): TimerClass | undefined {
  const socket = new Socket().setTimeout(1);
  const timer = Object.getOwnPropertySymbols(socket)
    .map((symbol) => Reflect.get(socket, symbol) as Partial<Timer> | undefined)
    .find((value) => typeof value?.refresh === "function" && typeof value.close === "function");
  timer?.close?.();
  return timer?.constructor as TimerClass | undefined;
}

/** Relies on Node's internals only if setTimeout is a mock. */
function chooseTimers(): StartTimer {
  const Timeout = findTimerClass();
  // Bun's sockets do not reveal the class, but Sinon's clock keeps the function that it has replaced.
  if (!Timeout) return (setTimeout as { clock?: { _setTimeout?: StartTimer } }).clock?._setTimeout ?? setTimeout;

  const sample = setTimeout(() => undefined, 1);
  clearTimeout(sample);

  const mocked = !(sample instanceof Timeout);
  if (!mocked) return setTimeout;
  // The constructor does not schedule the timer, but refresh does.
  return (callback, ms) => new Timeout(callback, ms, undefined, false, true).refresh();
}

let chosen: StartTimer | undefined;

/** Starts a timer that does not keep the process alive. */
export function startTimer(callback: () => void, ms: number): Timer {
  chosen ??= chooseTimers();
  return chosen(callback, ms).unref();
}

/** Calls back once the event loop has polled for input. The mocks leave scheduler.yield alone. */
export function afterInput(callback: () => void): void {
  if (scheduler?.yield) void scheduler.yield().then(callback);
  else setImmediate(callback);
}

/** Calls back after the pending microtasks. Jest and Sinon mark their replacement of nextTick with its clock. */
export const afterMicrotasks = "clock" in nextTick ? afterInput : nextTick;

/** Returns Date.now. If that is a mock, it takes the one of a fresh context. */
export function wallClock(): () => number {
  if (isNative(Date.now)) return Date.now;
  try {
    return loadVm().runInNewContext("Date.now") as () => number;
  } catch {
    return Date.now; // a runtime without contexts
  }
}

/** Returns CLOCK_BOOTTIME in milliseconds, if it is available. */
export function findUptime(): (() => number) | undefined {
  const { uptime } = os;
  try {
    if (process.platform === "linux" && uptime() > 0) return () => uptime() * 1000;
  } catch {
    // A sandbox denies the call.
  }
  return undefined;
}
