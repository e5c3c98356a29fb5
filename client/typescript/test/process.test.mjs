// What depends on the whole process: a blocked event loop, the clocks, and when Node exits.

import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { runScript, startCluster } from "./harness.mjs";

const cluster = await startCluster();
after(() => cluster.stop());

/** Runs code that must finish, exit by itself and print no warning. */
async function passes(code) {
  const { stdout, stderr } = await runScript(cluster, `
    const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    ${code};
    console.log("done");`);
  assert.equal(stdout + stderr, "done\n");
}

describe("a process", { concurrency: 3 }, () => {
  const checks = [
    "assert.equal(lock.held, false)",
    "assert.equal(signal.aborted, true)",
    "assert.ok(signal.reason instanceof holdfast.LockLostError)",
    "assert.throws(() => signal.throwIfAborted(), holdfast.LockLostError)",
  ];
  it("finds a lock lost at the first check after blocking the event loop", () => passes(`
    const checks = [${checks.map((check) => `(lock, signal) => ${check}`)}];
    const cases = await Promise.all(checks.flatMap((check, i) => [
      client.acquire("blocked/" + i, { leaseMs: 5000 }),
      client.acquireAll(["blocked/a" + i, "blocked/b" + i], { leaseMs: 5000 }),
    ].map(async (call) => ({ check, lock: await call, signal: (await call).signal }))));
    let events = 0;
    for (const { signal } of cases) signal.addEventListener("abort", () => events++);
    assert.ok(cases.every(({ signal }) => signal instanceof AbortSignal && !signal.aborted));
    block(4600);
    for (const { check, lock, signal } of cases) check(lock, signal);
    assert.equal(events, cases.length)`));

  it("fails a withLock whose function blocked beyond the lease", () => passes(`
    let ran = false;
    await assert.rejects(client.withLock("blocked", { leaseMs: 4000 }, () => { ran = block(4000); }), holdfast.LockLostError);
    assert.ok(ran)`));

  it("does not report a timeout for an immediate attempt that was never sent", () => passes(`
    await client.ping();
    const attempt = client.acquire("unsent", { waitMs: 0 });
    block(5100);
    await assert.rejects(attempt, holdfast.UnavailableError);
    assert.deepEqual((await client.holders("unsent")).holders, [])`));

  it("tells a function to stop while the lock is still held", () => passes(`
    let held;
    await assert.rejects(client.withLock("notice", { leaseMs: 10_000, autoRenew: false }, async (lock) => {
      await new Promise((resolve) => lock.signal.addEventListener("abort", resolve));
      held = lock.held;
    }), holdfast.LockLostError);
    assert.ok(held)`));

  it("renews a lock to which nothing refers, and warns once", () => passes(`
    const warnings = [];
    const open = () => new holdfast.Client(${JSON.stringify(cluster.endpoints)}, { onWarning: (text) => warnings.push(text) });
    const kept = await open().acquire("kept");
    await open().acquire("by token", { autoRenew: false });
    await open().acquireAll(["several"]);
    await open().acquire("collected", { leaseMs: 6000 });
    (await import("node:v8")).setFlagsFromString("--expose-gc");
    const gc = (await import("node:vm")).runInNewContext("gc");
    const remaining = async () => (await client.holders("collected")).holders[0].remainingMs;
    const pause = () => new Promise((resolve) => setTimeout(resolve, 100));
    while (await remaining() > 5000) await pause().then(() => gc());
    while (await remaining() <= 5000 || warnings.length < 2) await pause().then(() => gc());
    assert.deepEqual(warnings.map((text) => /"(.*)" was never released/.exec(text)[1]).sort(), ["collected", "several"]);
    await kept.release()`));
});

describe("a process with a client", { concurrency: 3 }, () => {
  it("exits while its client is idle", () => passes("await client.withLock('idle', {}, () => 1)"));
  it("exits although a lock was never released", () => passes("await client.acquire('forgotten')"));
  it("exits after leaving a watch", () => passes("for await (const state of client.watch('left')) break"));
  it("exits after close", () => passes("await client.acquire('closed'); await client.close()"));
  it("exits after close, although functions wait for nothing", () => passes(`
    for (const [form, keys] of [["withLock", "idle/1"], ["withLocks", ["idle/2", "idle/3"]], ["campaign", "idle/4"]]) {
      await new Promise((entered) => client[form](keys, () => new Promise(() => entered())));
    }
    await client.close()`));
  it("finishes real work after close, and then frees its key", () => passes(`
    const other = new holdfast.Client(${JSON.stringify(cluster.endpoints)});
    const taken = async () => (await other.holders("working")).holders.length;
    await assert.rejects(client.withLock("working", { leaseMs: 600_000 }, async () => {
      await client.close();
      await new Promise((resolve) => setTimeout(resolve, 500));
      assert.equal(await taken(), 1);
    }), (error) => error instanceof holdfast.LockLostError && !error.cause);
    await other.acquire("working")`));
  it("stays alive while it waits", () => passes(`
    await client.acquire("alive", { leaseMs: 4000, autoRenew: false });
    await client.acquire("alive")`));
});

it("a process keeps the key of a function that computes in steps of over half the lease", () => passes(`
  const quiet = new holdfast.Client(${JSON.stringify(cluster.endpoints)}, { onWarning() {} });
  let holders;
  await quiet.withLock("steps", { leaseMs: 5000 }, async ({ key }) => {
    for (let i = 0; i < 5; i++) {
      await new Promise(setImmediate);
      block(2600);
    }
    ({ holders } = await quiet.holders(key));
  }).catch((error) => assert.ok(error instanceof holdfast.LockLostError));
  assert.equal(holders.length, 1)`));
