// A program that holds a lock while the timers and the clocks are mocked.

import { join } from "node:path";
import { manual, packageDir } from "./harness.mjs";

/** Each installs mocks and defines `tick`. */
export const MOCKS = {
  "node:test": `
    const { mock } = require("node:test");
    mock.timers.enable();
    const tick = (ms) => mock.timers.tick(ms);`,
  "Sinon": `
    const sinon = require("sinon");
    const { tick } = ${/sinon\.useFakeTimers\(.*?\)/.exec(manual)};`,
  // Jest uses Sinon's fake timers for everything, in a sandbox whose process object is a copy. Jest itself runs nightly.
  "Jest": `
    const real = process;
    globalThis.process = Object.create(real, { nextTick: { value: real.nextTick, writable: true, enumerable: true } });
    const { tick } = require("sinon").useFakeTimers();`,
};

export const load = `const { Client, LockLostError, UnavailableError } = require(${JSON.stringify(join(packageDir, "dist/index.js"))});`;

// Nothing but the client keeps the process alive, and nothing advances the mocked clock while the client waits.
const scenario = (cluster) => `
  (async () => {
    const key = String(process.pid), events = [];
    const client = new Client("${cluster.endpoints}", { hooks: { done: (op) => events.push(op) } });
    await client.withLock(key, { leaseMs: 6000 }, async (lock) => {
      tick(3_600_000);
      const remaining = async () => (await client.holders(key)).holders[0].remainingMs;
      await client.acquire(key, { waitMs: 1000 }).catch(() => undefined);
      for (let last = Infinity, next; (next = await remaining()) <= last; last = next) { // until a renewal
        await client.acquire(key, { waitMs: 200 }).catch(() => undefined);
      }
      lock.signal.throwIfAborted();
    });
    assert.equal(events.at(-1), "release");
    await assert.rejects(new Client("127.0.0.1:1").acquire(key, { waitMs: 100 }), UnavailableError);
    await client.close();
    require("node:fs").writeSync(1, "done");
  })();`;

/** Returns a CommonJS program that runs the code and then the scenario. It prints "done". */
export function program(cluster, ...code) {
  return ['const assert = require("node:assert/strict");', ...code, scenario(cluster)].join("\n");
}
