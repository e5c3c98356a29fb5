// Owners, the minimum and maximum hold, and several keys, against a scripted leader.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { IndeterminateError, LockLostError, RefusedError } from "../dist/index.js";
import { HeldLock } from "../dist/lock.js";
import { eventually, packageDir, run, runScript, tool } from "./harness.mjs";
import { Leader } from "./leader.mjs";

/** With a limit and these lengths, every acquire is an `X` and every renewal an `L`. */
const OPTIONS = { limit: 3, leaseMs: 600_000, atLeastMs: 3_600_000 };

/** Starts a leader that grants and renews everything, and records the token and the length of each renewal. */
async function start(t) {
  const { leader, client } = await Leader.start(t);
  const keeps = [];
  leader.on.X = (request) => leader.grant(request);
  leader.on.L = ({ subject, ms, reply }) => keeps.push([subject, ms]) && reply("K");
  return { leader, client, keeps };
}

/** Returns the package as one script that defines `holdfast`, because a snapshot cannot load files. */
async function bundle() {
  const flags = ["--bundle", "--platform=node", "--format=iife", "--global-name=holdfast"];
  return (await run(tool(".bin/esbuild"), [join(packageDir, "dist/index.js"), ...flags])).stdout;
}

const distinctOwners = (leader) => new Set(leader.acquires.map(({ owner }) => owner)).size;

describe("owners differ between processes", () => {
  it("that start from one snapshot", async (t) => {
    const { leader } = await start(t);
    const cwd = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
    t.after(() => rmSync(cwd, { recursive: true }));
    writeFileSync(join(cwd, "main.js"), `${await bundle()}
      const client = new holdfast.Client("${leader.endpoints}");
      require("node:v8").startupSnapshot.setDeserializeMainFunction(() => client.acquireAll(["a", "b"], { limit: 3 }));`);
    await run(process.execPath, ["--snapshot-blob", "blob", "--build-snapshot", "main.js"], { cwd });
    for (let i = 0; i < 2; i++) await run(process.execPath, ["--snapshot-blob", "blob"], { cwd });
    assert.equal(distinctOwners(leader), 4);
  });

  for (const device of [true, false]) {
    it(`whose generators repeat, ${device ? "with" : "without"} /dev/urandom`, async (t) => {
      const { leader } = await start(t);
      const script = `
        (await import("node:crypto")).default.randomFillSync = (array) => array;
        if (${!device}) (await import("node:fs")).default.openSync = assert.fail;
        await client.acquire("k", { limit: 3 });`;
      await Promise.all([runScript(leader, script), runScript(leader, script)]);
      assert.equal(distinctOwners(leader), 2);
    });
  }
});

describe("the minimum hold", { concurrency: true }, () => {
  const failures = [
    ["refused", ({ reply }) => reply("E", [1]), RefusedError],
    ["not held", ({ reply }) => reply("N"), IndeterminateError],
    ["cancelled", (_, controller) => controller.abort(), { name: "AbortError" }],
  ];
  for (const [name, answer, error] of failures) {
    it(`frees the keys at once if the renewal of the first is ${name}`, async (t) => {
      const { leader, client } = await start(t);
      const controller = new AbortController();
      leader.on.L = (request) => answer(request, controller);
      await assert.rejects(client.acquireAll(["a", "b"], { ...OPTIONS, retry: false, signal: controller.signal }), error);
      assert.equal(leader.grants.size, 0);
    });
  }

  it("is pursued after delivery if the leader does not answer", async (t) => {
    const { leader, client, keeps } = await start(t);
    const answer = leader.on.L;
    leader.on.L = () => undefined;
    assert.ok((await client.acquireAll(["a", "b"], { ...OPTIONS, waitMs: 0, autoRenew: false })).held);
    leader.on.L = answer;
    await eventually(() => keeps.some(([, ms]) => ms > 3_000_000));
  });
});

describe("the maximum hold", { concurrency: true }, () => {
  const limited = { limit: 3, leaseMs: 600_000, atMostMs: 200 };

  it("is noticed while the event loop is blocked", async (t) => {
    const { client } = await start(t);
    const lock = await client.acquire("k", limited);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, limited.atMostMs + 10);
    assert.match(lock.signal.reason.message, /maximum hold of 200 ms/);
    await assert.rejects(lock.renew(), LockLostError);
  });

  it("leaves the release to the end of the block, even on a closed client", async (t) => {
    const { leader, client } = await start(t);
    const lock = await client.acquire("k", { ...limited, atMostMs: 1000 });
    const dispose = lock[Symbol.asyncDispose]; // as `await using` does
    await eventually(() => !lock.held);
    await client.close();
    assert.equal(leader.grants.size, 1);
    await assert.rejects(dispose.call(lock), /maximum hold/);
    await eventually(() => leader.grants.size === 0);
  });
});

it("a later key waits only for the rest of the wait", async (t) => {
  const { leader, client } = await start(t);
  const waits = [];
  for (const op of "AX") {
    leader.on[op] = async (request) => {
      waits.push(op === "X" ? request.ms : (request.ms >>> 24) * 1000);
      await sleep(100);
      request.reply(op === "X" ? "G" : "A", leader.commit(request), Buffer.alloc(op === "X" ? 8 : 4));
    };
  }
  await client.acquireAll(["a", "b"], { waitMs: 60_000 });
  assert.ok(waits[1] < 60_000, `the waits were ${waits}`);
});

it("tells the keys of a set of its loss once, however many of them find it", async (t) => {
  const { leader, client } = await start(t);
  const keys = Array.from({ length: 50 }, (_, i) => `k${100 + i}`);
  const locks = await client.acquireAll(keys, { limit: 3, leaseMs: 600_000 });
  assert.deepEqual(keys.map((key) => locks.token(key)), [...leader.grants.keys()]);

  const told = t.mock.method(HeldLock.prototype, "loseWithSet");
  const { signal } = locks;
  leader.on.L = ({ reply }) => reply("N");
  await assert.rejects(locks.renew(), LockLostError);
  assert.ok(signal.reason instanceof LockLostError);
  // The second time is for the error of renew, which tells the program.
  assert.equal(told.mock.callCount(), 2 * keys.length);
});

describe("an earlier key starts a new lease when the last is granted", () => {
  for (const options of [{ atLeastMs: 1000, waitMs: 30_000 }, { atLeastMs: 0, autoRenew: false }]) {
    it(`with ${JSON.stringify(options)}`, async (t) => {
      const { leader, client, keeps } = await start(t);
      leader.on.X = (request) => {
        if (leader.acquires.length === 1) return leader.grant(request);
        return setTimeout(() => request.reply("G", leader.commit(request), 200n << 32n), 200); // waited 200 ms
      };
      await client.acquireAll(["a", "b"], { ...OPTIONS, ...options });
      assert.deepEqual(keeps, [[1n, OPTIONS.leaseMs]]);
    });
  }
});
