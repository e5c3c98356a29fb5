// Scheduled jobs: once, and withLock with the option `listed`. Most tests use a scripted leader.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { BusyError, LockLostError, NotRecordedError, RefusedError, TimeoutError, UnknownRunError } from "../dist/index.js";
import { eventually, runScript } from "./harness.mjs";
import { Leader } from "./leader.mjs";

const PERIOD = 600_000;
/** With such a lease, every acquire is an `X` or a `Y`, and every keep an `L`. */
const LONG = { leaseMs: 600_000 };
const LISTED = { ...LONG, atLeastMs: 600_000, listed: true };
const RESULTS = { 1: "succeeded", 2: "failed", 3: "stopped", 4: "overran", 5: "lost", 7: "not started" };

const failure = new Error("disk full");
const fail = () => Promise.reject(failure);
const notCalled = () => assert.fail("the function was called");
const whenAborted = ({ signal }) => eventually(() => signal.aborted);
const busy = ({ reply }) => reply("B");
const done = ({ reply }) => reply("D", 0n, [0, 0, 0, 0], "web1");
const runOf = ({ frame }) => ({ waitMs: frame.readUInt32BE(1), periodMs: frame.readUInt32BE(9), callMs: frame.readUInt32BE(13) });
const successOf = ({ frame }) => ({ periodMs: frame.readUInt32BE(25), callMs: frame.readUInt32BE(29), ageMs: frame.readUInt32BE(33) });

/** Starts a leader that grants and confirms everything. `endings` has the results that it gets, or else the ops of the releases. */
async function start(t) {
  const [endings, warnings, losses] = [[], [], []];
  const options = { onWarning: (text) => warnings.push(text), hooks: { lost: (_, why) => losses.push(why) } };
  const { leader, client } = await Leader.start(t, options);
  const confirm = (describe) => (request) => {
    endings.push(describe(request));
    leader.grants.clear();
    request.reply("R");
  };

  leader.on.X = leader.on.Y = (request) => leader.grant(request);
  leader.on.L = ({ reply }) => reply("K");
  leader.on.J = confirm(({ frame }) => RESULTS[frame.readUInt32BE(21) - 0x10000]);
  for (const op of ["R", "D", "Z"]) leader.on[op] = confirm(() => op);
  return { leader, client, endings, warnings, losses };
}

/** Handles the next requests with this op in turn, and then as before. It returns the requests that it has handled. */
function script(leader, op, ...handlers) {
  const [usual, seen] = [leader.on[op], []];
  leader.on[op] = (request) => {
    seen.push(request);
    (handlers.shift() ?? usual)(request);
  };
  return seen;
}

describe("the request of once", { concurrency: true }, () => {
  it("is refused for bad arguments before anything is sent", async (t) => {
    const { leader, client } = await start(t);
    const runs = script(leader, "Y");
    const once = (options) => client.once("k", PERIOD, notCalled, options);
    const cases = [
      [client.once("k", 999, notCalled), /periodMs .* from 1000/],
      [client.once("k", 86_400_001, notCalled), /periodMs .*24 hours/],
      [client.once("k", notCalled), /periodMs/],
      [client.once("ä".repeat(250), PERIOD, notCalled), /500 bytes; use 1 to 498/],
      [client.once("k", PERIOD, {}, notCalled), /pass \(key, periodMs, fn, options\)/],
      [once({ limit: 2 }), /remove limit/],
      [once({ shared: true }), /remove limit and shared/],
      [once({ atLeastMs: 5000 }), /remove atLeastMs/],
      [once({ autoRenew: false }), /remove autoRenew/],
      [once({ listed: true }), /once lists its job anyway/],
      [once({ lease: 60 }), /use leaseMs/],
    ];
    await Promise.all(cases.map(([call, message]) => assert.rejects(call, { name: "RefusedError", message })));
    await assert.rejects(client.once("k", PERIOD, function* job() {}), TypeError);
    assert.deepEqual(runs, []);
    assert.ok((await client.once("k".repeat(498), 1000, () => 1, LONG)).ran);
  });

  const waits = [
    [{}, 3_600_000],
    [{ atMostMs: 900_000, leaseMs: 60_000 }, 3_600_000],
    [{ atMostMs: 3_600_000, leaseMs: 60_000 }, 10_980_000],
    [{ atMostMs: Infinity }, 86_400_000],
    [{ atMostMs: 3_600_000, waitMs: 120_000 }, 120_000],
    [{ waitMs: 0 }, 0],
  ];
  it("has the period and the wait", async (t) => {
    const { leader, client } = await start(t);
    leader.on.Y = done;
    const runs = script(leader, "Y");
    for (const [options, want] of waits) {
      assert.deepEqual(await client.once("k", 1000.2, notCalled, options), { ran: false });
      const { waitMs, periodMs, callMs } = runOf(runs.at(-1));
      assert.equal(periodMs, 1001);
      assert.ok(waitMs <= want && waitMs + callMs >= want - 1, `a wait of ${waitMs} ms after ${callMs} ms, want ${want}`);
    }
  });
});

describe("the acquire of once", { concurrency: true }, () => {
  const answers = [
    ["a timeout", ({ reply }) => reply("T"), TimeoutError],
    ["a full queue", busy, BusyError],
    ["a refusal", ({ reply }) => reply("E", [14]), RefusedError],
    ["an unknown run", ({ reply }) => reply("E", [17]), UnknownRunError],
  ];
  for (const [name, answer, kind] of answers) {
    it(`does not take ${name} for a skip`, async (t) => {
      const { leader, client } = await start(t);
      leader.on.Y = answer;
      await assert.rejects(client.once("k", PERIOD, notCalled), kind);
    });
  }

  const finals = [
    ["a skip", done, (call) => call.then((result) => assert.deepEqual(result, { ran: false }))],
    ["an unknown run", ({ reply }) => reply("E", [17]), (call) => assert.rejects(call, UnknownRunError)],
  ];
  for (const [name, answer, check] of finals) {
    it(`ends with ${name} after an attempt without a reply, whose grant has not started`, async (t) => {
      const { leader, client, endings } = await start(t);
      const runs = script(leader, "Y", (request) => leader.grantAndHangUp(request), answer);
      await check(client.once("k", PERIOD, notCalled));
      await eventually(() => endings.length > 0);
      assert.equal(endings[0], "not started");
      assert.ok(runOf(runs[1]).callMs > runOf(runs[0]).callMs);
    });
  }

  it("reports a grant that crosses a cancel as not started", async (t) => {
    const { leader, client, endings } = await start(t);
    const cancel = new AbortController();
    const runs = script(leader, "Y", () => cancel.abort());
    leader.on.C = () => leader.grant(runs[0]);
    await assert.rejects(client.once("k", PERIOD, notCalled, { signal: cancel.signal }));
    await eventually(() => endings.length > 0);
    assert.equal(endings[0], "not started");
  });
});

describe("the result of a job", { concurrency: true }, () => {
  const reason = new Error("shutting down");
  const lose = (lock, { leader }) => {
    leader.on.L = ({ reply }) => reply("N");
    return lock.renew().catch(() => undefined);
  };
  const stop = (_, { cancel }) => cancel.abort(reason);
  const inTurn = (...steps) => async (...args) => {
    for (const step of steps) await step(...args);
  };
  const endings = [
    ["throws", fail, "failed", failure],
    ["returns a generator", () => (function* rows() {})(), "failed", TypeError],
    ["returns promises of which one is rejected", () => [Promise.resolve(), fail()], "failed", failure],
    ["returns a rejected promise among other values", () => ["id", fail()], "failed", failure],
    ["returns after a cancel", stop, "stopped", reason],
    ["throws after a cancel", inTurn(stop, fail), "stopped", failure],
    ["returns after a loss", lose, "lost", LockLostError],
    ["throws after a cancel and a loss", inTurn(stop, lose, fail), "lost", failure],
    ["returns after the client was closed", (_, { client }) => void client.close(), "lost", LockLostError],
    ["throws after releasing its lock", inTurn((lock) => lock.release(), fail), "failed", failure],
  ];
  for (const [name, job, result, error] of endings) {
    it(`is "${result}" if it ${name}`, async (t) => {
      const context = { ...await start(t), cancel: new AbortController() };
      const call = context.client.once("k", PERIOD, (lock) => job(lock, context), { ...LONG, signal: context.cancel.signal });
      await assert.rejects(call, error);
      await eventually(() => context.endings.length > 0);
      assert.deepEqual(context.endings, [result]);
    });
  }

  it('is "overran" if it returns after its maximum hold', async (t) => {
    const { client, endings } = await start(t);
    await assert.rejects(client.once("k", PERIOD, whenAborted, { ...LONG, atMostMs: 4000 }), /maximum hold/);
    await eventually(() => endings.length > 0);
    assert.deepEqual(endings, ["overran"]);
  });

  it("is a success if it releases its lock, which stays held until it returns", async (t) => {
    const { client, endings } = await start(t);
    const result = await client.once("k", PERIOD, async (lock) => {
      await lock.release();
      await lock[Symbol.asyncDispose]();
      return lock.held;
    }, LONG);
    assert.deepEqual([result, endings], [{ ran: true, value: true }, ["Z"]]);
  });

  it("is a success if it returns, and a later release sends nothing", async (t) => {
    const { client, endings } = await start(t);
    const { ran, value: lock } = await client.once("k", PERIOD, (held) => held, LONG);
    await lock.release();
    assert.ok(ran && !lock.held && lock.signal.aborted);
    assert.deepEqual(endings, ["Z"]);
  });
});

describe("the record of a success", { concurrency: true }, () => {
  it("outlasts the lease and the maximum hold, with renewals and one warning", async (t) => {
    const { leader, client, warnings, losses } = await start(t);
    let lock;
    const call = client.once("k", PERIOD, (held) => {
      lock = held;
      leader.hangUp(Infinity);
    }, { leaseMs: 6500, atMostMs: 4000 });
    await eventually(() => lock && !lock.held && warnings.length > 0);

    const keeps = script(leader, "L");
    leader.on.Z = (request) => (keeps.length < 2 ? busy(request) : done(request));
    const successes = script(leader, "Z");
    leader.hangUp();
    assert.deepEqual(await call, { ran: true, value: undefined });
    assert.deepEqual([warnings, losses], [['once "k": the job succeeded; trying for up to 3600 s to record that'], []]);

    const [first, last] = [successOf(successes[0]), successOf(successes.at(-1))];
    assert.ok(first.ageMs >= 5000 && last.ageMs > first.ageMs && last.callMs > first.callMs && last.callMs >= last.ageMs);
    assert.equal(last.periodMs, PERIOD);
  });

  it("shows that the lock was broken under the job", async (t) => {
    const { leader, client, losses } = await start(t);
    leader.on.Z = done;
    await assert.rejects(client.once("k", PERIOD, () => 1, LONG), { name: "LockLostError", message: /success is recorded/ });
    assert.equal(losses.length, 1);
  });

  it("does not take its own earlier request for a break", async (t) => {
    const { leader, client, losses } = await start(t);
    script(leader, "Z", () => leader.hangUp(), done);
    assert.deepEqual(await client.once("k", PERIOD, () => 1, LONG), { ran: true, value: 1 });
    assert.deepEqual(losses, []);
  });
});

describe("the recording", { concurrency: true }, () => {
  const failures = [
    ["the period has passed", ({ leader }) => script(leader, "Z", ({ reply }) => reply("N")), /period had both ended/],
    ["it is refused", ({ leader }) => script(leader, "Z", ({ reply }) => reply("E", [1])), /refused with code 1/],
    ["the caller cancels", ({ leader, cancel }) => script(leader, "Z", (request) => cancel.abort() ?? busy(request)), /aborted/],
    ["the client is closed", ({ leader, client }) => script(leader, "Z", (request) => client.close() && busy(request)), /closed/],
  ];
  for (const [name, prepare, why] of failures) {
    it(`fails if ${name}, and the release reports the success`, async (t) => {
      const context = { ...await start(t), cancel: new AbortController() };
      prepare(context);
      const error = await context.client.once("k", PERIOD, () => 1, { ...LONG, signal: context.cancel.signal }).catch((e) => e);
      assert.ok(error instanceof NotRecordedError, error);
      assert.match(error.message, /the job succeeded, but may run again/);
      assert.match(error.message, why);
      await eventually(() => context.endings.length > 0);
      assert.deepEqual(context.endings, ["succeeded"]);
    });
  }

  it("is not cut short by a cancel while its request is in flight", async (t) => {
    const { leader, client } = await start(t);
    const cancel = new AbortController();
    script(leader, "Z", ({ reply }) => cancel.abort() ?? reply("R"));
    assert.ok((await client.once("k", PERIOD, () => 1, { ...LONG, signal: cancel.signal })).ran);
  });

  it("keeps the process alive through an outage", async (t) => {
    const { leader, endings } = await start(t);
    script(leader, "Z", () => leader.hangUp(1000), busy);
    const { stdout } = await runScript(leader, 'client.once("k", 1000, () => 1, { leaseMs: 600_000 }).then(console.log);');
    assert.equal(stdout, "{ ran: true, value: 1 }\n");
    assert.deepEqual(endings, ["Z"]);
  });

  for (const [waitMs, limitMs] of [[0, 60_000], [120_000, 120_000]]) {
    it(`is given up after ${limitMs} ms if the wait is ${waitMs} ms`, async (t) => {
      const { leader } = await start(t);
      leader.on.Z = busy;
      // Each Busy reply advances the client's clock by 25 s.
      const { stdout } = await runScript(leader, `
        const { SuspendAwareClock } = await import("${new URL("../dist/clock.js", import.meta.url)}");
        const { Exchange } = await import("${new URL("../dist/exchange.js", import.meta.url)}");
        const { settle } = Exchange.prototype;
        let skipped = 0;
        SuspendAwareClock.prototype.now = () => performance.now() + skipped;
        Exchange.prototype.settle = function (outcome) {
          settle.call(this, outcome);
          if (outcome.op === "B") skipped += 25_000;
        };
        const error = await client.once("k", 1000, () => 1, { leaseMs: 6_000_000, waitMs: ${waitMs} }).catch((e) => e);
        console.log(JSON.stringify({ code: error.code, tookMs: performance.now() + skipped, skipped }));`);
      const { code, tookMs, skipped } = JSON.parse(stdout);
      assert.equal(code, "not_recorded");
      assert.ok(tookMs >= limitMs && skipped < 2 * limitMs, stdout);
    });
  }
});

describe("a listed job", { concurrency: true }, () => {
  it("needs withLock, a minimum hold and an exclusive lock", async (t) => {
    const { client } = await start(t);
    const cases = [
      [client.withLock("k", { listed: true }, notCalled), /add atLeastMs/],
      [client.withLock("k", { ...LISTED, limit: 2 }, notCalled), /exclusive/],
      [client.withLock("k", { ...LISTED, shared: true }, notCalled), /exclusive/],
      [client.withLock("k", { ...LISTED, listed: "yes" }, notCalled), /true or false/],
      [client.withLocks(["k"], LISTED, notCalled), /only withLock/],
      [client.campaign("k", LISTED, notCalled), /only withLock/],
      [client.acquire("k", LISTED), /only withLock/],
      [client.acquireAll(["k"], LISTED), /only withLock/],
    ];
    await Promise.all(cases.map(([call, message]) => assert.rejects(call, { name: "RefusedError", message })));
  });

  it("is a run without a period, whose release reports its result", async (t) => {
    const { leader, client, endings } = await start(t);
    const [runs, reports] = [script(leader, "Y"), script(leader, "J")];
    assert.equal(await client.withLock("k", LISTED, () => 7), 7);
    assert.deepEqual([runs.length, endings], [1, ["succeeded"]]);
    assert.equal(runOf(runs[0]).periodMs, 0);
    assert.ok(reports[0].ms > 500_000 && reports[0].ms <= 600_000);
  });

  it("reports a failure or a cancel, and ends as any withLock does", async (t) => {
    const { client, endings } = await start(t);
    const cancel = new AbortController();
    await assert.rejects(client.withLock("k", LISTED, fail), failure);
    assert.equal(await client.withLock("k", { ...LISTED, signal: cancel.signal }, () => cancel.abort() ?? 7), 7);
    assert.deepEqual(endings, ["failed", "stopped"]);
  });

  it("reports no result if it releases its lock itself, or is not listed", async (t) => {
    const { leader, client, endings } = await start(t);
    await client.withLock("k", LISTED, (lock) => lock.release());
    await client.withLock("k", { ...LISTED, listed: false }, () => 7);
    assert.deepEqual([leader.acquires.length, endings], [1, ["D", "D"]]);
  });
});
