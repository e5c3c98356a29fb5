// The clock, timers and waits. All times are milliseconds on the clock of now(). No timer here keeps the process
// alive: the Runtime does that for as long as a caller is waiting.

import { SuspendAwareClock } from "./clock";
import { afterInput, findUptime, monotonic, startTimer, wallClock } from "./realtime";

/** A long wait is a series of timers of this length, because timers stop while the machine is suspended. */
const MAX_TIMER_MS = 1000;
const FIRST_BACKOFF_MS = 20;

const clock = new SuspendAwareClock({ monotonic, wall: wallClock(), uptime: findUptime() });

/**
 * Returns a monotonic time that includes the time for which the machine was suspended. In doubt it runs ahead, which is
 * safe for what must end in time. What must last long enough, such as a minimum hold, uses realtime.monotonic.
 */
export function now(): number {
  return clock.now();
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
