// Recognizes the calls that a hook makes. A hook may only log a lock's state, so those calls do not tell the program of
// a loss (rule renew-until-told).

import { AsyncLocalStorage } from "./node";

/** One call of a hook. It lasts until the promise that the hook returns has settled. */
export interface HookRun {
  ended: boolean;
}

// Timers and promises that a hook starts inherit its run, and can outlast it.
const runs = new AsyncLocalStorage<HookRun>();

export async function runHook(hook: () => unknown): Promise<void> {
  const run = { ended: false };
  try {
    const result = runs.run(run, hook);
    if (isThenable(result)) await result; // awaiting any other result would include the hook's microtasks in its run
  } finally {
    run.ended = true;
  }
}

/** Returns the call of a hook that the caller is a part of, if there is one. */
export function runningHook(): HookRun | undefined {
  const run = runs.getStore();
  return run?.ended ? undefined : run;
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | undefined)?.then === "function";
}
