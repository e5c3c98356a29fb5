// The clock, timers and waits. All times are milliseconds on the clock of now(). No timer here keeps the process
// alive: the Runtime does that for as long as a caller is waiting.

import { os } from "./node";
import { afterInput, monotonic, startTimer, wallClock } from "./realtime";

const UPTIME_RESOLUTION_MS = 10;
const REFERENCE_INTERVAL_MS = 250;
/** A long wait is a series of timers of this length, because timers stop while the machine is suspended. */
const MAX_TIMER_MS = 1000;
const FIRST_BACKOFF_MS = 20;

/** Returns a clock that includes suspension: CLOCK_BOOTTIME if it is available, otherwise the wall clock. */
function chooseReference(): () => number {
  try {
    if (process.platform === "linux" && os.uptime() > 0) return () => os.uptime() * 1000;
  } catch {
    // A sandbox denies the call.
  }
  return wallClock();
}

const reference = chooseReference();
let checkedAt = monotonic();
// How far the reference clock and the wall clock are ahead of the monotonic one.
let referenceSkew = reference() - checkedAt;
let wallSkew = Date.now() - checkedAt;
/** The total time for which the machine was suspended. */
let suspended = 0;

/**
 * Returns a monotonic time that includes the time for which the machine was suspended. The reference clock is slow
 * to read, so it is consulted only when the wall clock has jumped, and four times a second.
 */
export function now(): number {
  const time = monotonic();
  const skew = Date.now() - time;
  const wallClockJumped = Math.abs(skew - wallSkew) > UPTIME_RESOLUTION_MS;
  if (wallClockJumped || time - checkedAt > REFERENCE_INTERVAL_MS) {
    detectSuspension(time);
    checkedAt = time;
    wallSkew = skew;
  }
  return time + suspended;
}

/** Counts what the reference clock has gained on the monotonic one, which has just read `time`, as a suspension. */
function detectSuspension(time: number): void {
  // The reading lies between the two monotonic ones, so a pause in between is not taken for a suspension.
  const reading = reference();
  const gained = reading - monotonic() - referenceSkew;

  const significant = Math.abs(gained) > 2 * UPTIME_RESOLUTION_MS;
  if (!significant) return;
  if (gained > 0) suspended += gained;
  referenceSkew = reading - time;
}

export type Cancel = () => void;

/**
 * Calls back with a time, no earlier than the given one. It is not for timeouts, because replies may still be unread.
 * But unlike `at`, it does not wait for another synchronous step of the program.
 */
export function promptlyAt(time: number, callback: (firedAt: number) => void): Cancel {
  const arm = () => {
    const leftMs = Math.max(Math.ceil(time - now()), 1);
    return startTimer(fire, Math.min(leftMs, MAX_TIMER_MS));
  };
  const fire = () => {
    const firedAt = now();
    if (firedAt < time) timer = arm();
    else callback(firedAt);
  };

  let timer = arm();
  return () => timer.close();
}

/** Calls back with a time, no earlier than the given one, once the replies that had arrived by then have been read. */
export function at(time: number, callback: (polledAt: number) => void): Cancel {
  let cancelled = false;
  // The time is read before the poll, because the process may be paused at any point.
  const cancelTimer = promptlyAt(time, (polledAt) => {
    afterInput(() => {
      if (!cancelled) callback(polledAt);
    });
  });

  return () => {
    cancelled = true;
    cancelTimer();
  };
}

const abortCallbacks = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls back when the signal aborts. All calls share one listener, because Node warns about more than ten. */
export function onAbort(signal: AbortSignal, callback: () => void): Cancel {
  const callbacks = abortCallbacks.get(signal) ?? new Set();
  if (!abortCallbacks.has(signal)) {
    abortCallbacks.set(signal, callbacks);
    signal.addEventListener("abort", () => callbacks.forEach((f) => f()), { once: true });
  }

  callbacks.add(callback);
  return () => callbacks.delete(callback);
}

/** The signals that end an operation early. */
export type Signals = readonly AbortSignal[];

export function aborted(signals: Signals): AbortSignal | undefined {
  return signals.find((signal) => signal.aborted);
}

/** Waits until the promise settles, the deadline passes or a signal aborts. It never rejects. */
export function until(
  promise: Promise<unknown> | undefined,
  deadline: number,
  signals: Signals = [],
  schedule = at,
): Promise<void> {
  return new Promise((resolve) => {
    if (aborted(signals)) {
      resolve();
      return;
    }

    const finish = () => {
      cancels.forEach((cancel) => cancel());
      resolve();
    };
    const cancels = signals.map((signal) => onAbort(signal, finish));
    cancels.push(schedule(deadline, finish));
    promise?.then(finish, finish);
  });
}

/** Resolves to whether the promise has resolved to true before the deadline passes or a signal aborts. */
export async function confirmed(promise: Promise<boolean>, deadline: number, signals: Signals = []): Promise<boolean> {
  let result = false;
  const recorded = promise.then((value) => {
    result = value;
  });
  await until(recorded, deadline, signals);
  return result;
}

export function sleep(ms: number, signals: Signals): Promise<void> {
  return until(undefined, now() + ms, signals);
}

/** Returns a random pause of between half and all of the given time. */
export function jitter(ms: number): number {
  return ms * (0.5 + Math.random() / 2);
}

/** Returns a random pause that doubles with each failure, from 20 ms to the maximum. */
export function backoff(failures: number, max: number): number {
  return jitter(Math.min(FIRST_BACKOFF_MS * 2 ** failures, max));
}
