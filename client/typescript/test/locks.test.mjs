import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { PassThrough, pipeline } from "node:stream";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as Rx from "rxjs";
import { BusyError, ClosedError, LockLostError, NotHeldError, RefusedError, TimeoutError, WrongClusterError } from "../dist/index.js";
import { eventually, runScript, startCluster, tokens, waiters } from "./harness.mjs";

const cluster = await startCluster({ flags: ["--max-lease", "1h"] });
after(() => cluster.stop());

test("pipelined callers exclude each other, with increasing tokens", async (t) => {
  const client = cluster.client(t);
  const { signal } = new AbortController();
  let [count, last] = [0, 0n];
  await Promise.all(Array.from({ length: 50 }, () => client.withLock("counter", { signal }, async ({ token }) => {
    assert.ok(token > last);
    const read = count;
    await sleep(1);
    [count, last] = [read + 1, token];
  })));
  assert.equal(count, 50);
});

for (const port of ["admin", "http"]) {
  test(`the ${port} port as an endpoint is named without waiting, and does not hide a right one`, async (t) => {
    const wrong = cluster.address("n1", port);
    const acquire = cluster.client(t, {}, wrong).acquire("port", { waitMs: 600_000, signal: AbortSignal.timeout(30_000) });
    await assert.rejects(acquire, { name: "UnavailableError", message: /speaks HTTP.*use the client port \(7420/ });
    await cluster.client(t, {}, [wrong, ...cluster.endpoints]).ping();
  });
}

test("an HTTP reply from a known cluster is an outage", async (t) => {
  let outages = 0;
  const sockets = [];
  const proxy = createServer((socket) => {
    sockets.push(socket.on("error", () => undefined));
    if (outages-- > 0) socket.end("HTTP/1.1 503 Service Unavailable\r\n\r\n");
    else pipeline(socket, connect(cluster.endpoints[0].split(":")[1], "127.0.0.1"), socket, () => undefined);
  }).listen(0, "127.0.0.1").unref();
  await once(proxy, "listening");
  const client = cluster.client(t, {}, `127.0.0.1:${proxy.address().port}`);
  await client.ping();
  outages = 3;
  sockets.forEach((socket) => socket.destroy());
  await client.acquire("proxied");
});

test("withLock releases when its function throws", async (t) => {
  const client = cluster.client(t);
  await assert.rejects(client.withLock("throws", {}, () => JSON.parse("{")), SyntaxError);
  assert.deepEqual(await tokens(client, "throws"), []);
});

test("timeout, refusal and a wrong cluster are distinct", async (t) => {
  const client = cluster.client(t);
  await client.acquire("taken");
  await assert.rejects(client.acquire("taken", { waitMs: 0 }), TimeoutError);
  await assert.rejects(client.acquire("taken", { waitMs: 2500 }), { name: "TimeoutError", code: "timeout" });
  await assert.rejects(client.acquire("long", { leaseMs: 7_200_000 }), RefusedError);
  await assert.rejects(cluster.client(t, { clusterName: "other" }).ping(), WrongClusterError);
  await cluster.client(t, { clusterName: client.cluster.name }).ping();
});

test("a lock is renewed in the background unless that is turned off", async (t) => {
  const client = cluster.client(t);
  const renewed = await client.acquire("renewed", { leaseMs: 6000 });
  const manual = await client.acquire("manual", { leaseMs: 7000, autoRenew: false });
  await manual.renew();
  await client.acquire("manual");
  assert.ok(manual.signal.reason instanceof LockLostError);
  await assert.rejects(manual.release(), LockLostError);
  assert.ok(renewed.held);
  await renewed.release();
  await renewed.release();
  assert.ok(!renewed.held && renewed.signal.aborted);
});

test("semaphores and read locks", async (t) => {
  const client = cluster.client(t);
  const pair = await Promise.all([0, 1].map(() => client.acquire("pool", { limit: 2 })));
  assert.deepEqual(pair.map((lock) => lock.slot), [0, 1]);
  await assert.rejects(client.acquire("pool", { limit: 2, waitMs: 0 }), TimeoutError);
  const readers = await Promise.all([0, 1, 2].map(() => client.acquire("rw", { shared: true })));
  const writer = client.acquire("rw");
  await waiters(client, "rw", 1);
  await Promise.all(readers.map((lock) => lock.release()));
  assert.deepEqual([(await writer).token], await tokens(client, "rw"));
});

test("holders lists every page, with labels and values", async (t) => {
  const client = cluster.client(t, { label: "läbel" });
  const value = "\ufeff" + "v".repeat(1000);
  const locks = await Promise.all(Array.from({ length: 40 }, () => client.acquire("paged", { shared: true, value })));
  const { holders } = await client.holders("paged");
  assert.deepEqual(holders.map((h) => [h.token, h.label, h.value, h.limit]), locks.map((l) => [l.token, "läbel", value, Infinity]));
});

test("atLeastMs and delayMs keep the key taken", async (t) => {
  const client = cluster.client(t);
  await client.withLock("once", { atLeastMs: 600_000 }, () => undefined);
  await (await client.acquire("delayed")).release({ delayMs: 600_000 });
  for (const key of ["once", "delayed"]) {
    const [holder] = (await client.holders(key)).holders;
    assert.ok(holder.released && holder.remainingMs > 500_000);
  }
  await assert.rejects(client.withLock("too-long", { atLeastMs: 7_200_000 }, assert.fail), RefusedError);
  assert.deepEqual(await tokens(client, "too-long"), []);
});

test("atLeastMs survives SIGKILL", async (t) => {
  const die = '{ atLeastMs: 3_000_000 }, () => process.kill(process.pid, "SIGKILL")';
  await assert.rejects(runScript(cluster, `await client.withLock("killed", ${die})`));
  await assert.rejects(runScript(cluster, `await client.withLocks(["killed/a", "killed/b"], ${die})`));
  for (const key of ["killed", "killed/a", "killed/b"]) {
    assert.ok((await cluster.client(t).holders(key)).holders[0].remainingMs > 2_000_000);
  }
});

test("a function whose work would run after the release is refused", async (t) => {
  const client = cluster.client(t);
  function* generator() {
    yield assert.fail("ran");
  }
  async function* asyncGenerator() {
    yield assert.fail("ran");
  }
  const lazy = [generator, asyncGenerator].flatMap((fn) => [fn, fn.bind(null), () => fn(), async () => fn()]);
  lazy.push(() => ({ [Symbol.asyncIterator]: asyncGenerator }), () => ({ next: assert.fail, [Symbol.iterator]: generator }));
  for (const fn of lazy) {
    const refusal = { name: "TypeError", message: /without the lock/ };
    await assert.rejects(client.withLock("lazy", {}, fn), refusal);
    await assert.rejects(client.withLocks(["lazy"], {}, fn), refusal);
    await assert.rejects(client.campaign("lazy", {}, fn), refusal);
  }
  const data = [null, "text", [], [1], new Map().keys(), { next: () => 1 }, { [Symbol.iterator]: generator }];
  const services = [new PassThrough(), new Rx.Subject(), { subscribe: assert.fail }, { closed: new Promise(() => undefined) }];
  for (const result of [...data, ...services]) {
    assert.equal(await client.withLock("lazy", { waitMs: 0 }, () => result), result);
  }
});

test("an observable is refused and never subscribed to, but a subject is returned", async (t) => {
  const client = cluster.client(t);
  const subjects = [new Rx.Subject(), new Rx.BehaviorSubject(1), { subscribe() {}, forEach() {}, onNext() {} }]; // the last of RxJS 4
  const observables = [Rx.defer(assert.fail), Rx.of(1).pipe(Rx.map(assert.fail)), new Rx.Observable(assert.fail),
    new Rx.BehaviorSubject(1).pipe(Rx.mergeMap(assert.fail))];
  const refusal = { name: "TypeError", message: /observable.*without the lock.*lastValueFrom/ };
  for (const [method, key] of [["withLock", "rx"], ["withLocks", ["rx"]], ["campaign", "rx"]]) {
    for (const subject of subjects) assert.equal(await client[method](key, () => subject), subject);
    for (const observable of observables) {
      await assert.rejects(client[method](key, () => observable), refusal);
      await assert.rejects(client[method](key, async () => observable), refusal);
    }
    assert.ok(await client[method](key, (lock) => Rx.lastValueFrom(Rx.timer(20).pipe(Rx.map(() => lock.held)))));
  }
});

test("an array of promises keeps the lock until all have settled, and hides no failure", async (t) => {
  const client = cluster.client(t);
  const results = await client.withLock("batch", (lock) => [Promise.reject(new Error("failed")), client.ping().then(() => lock.held)]);
  assert.deepEqual((await Promise.allSettled(results)).map(({ value, reason }) => value ?? reason.message), ["failed", true]);
  const careless = 'await client.withLock("batch", () => [Promise.reject(new RangeError("ignored"))]);';
  await assert.rejects(runScript(cluster, careless), /RangeError: ignored/);
});

test("a promise among other values keeps the lock too, and the values are returned as they are", async (t) => {
  const client = cluster.client(t);
  const query = { then: () => assert.fail("a thenable was awaited") };
  const stillHeld = (lock) => client.ping().then(() => lock.held);
  const [none, held, same] = await client.withLock("mixed", (lock) => [undefined, stillHeld(lock), query]);
  assert.deepEqual([none, await held, same], [undefined, true, query]);

  const data = [1, query, { pending: new Promise(() => undefined) }];
  assert.equal(await client.withLock("mixed", () => data), data);
});

test("a rejection among other values is a warning, and the caller gets the function's own array", async (t) => {
  const warnings = [];
  const client = cluster.client(t, { onWarning: (message) => warnings.push(message) });
  const rows = Object.assign([7, Promise.reject(new Error("no mail")), Promise.reject(new Error("no fax"))], { count: 1 });
  const handled = Promise.allSettled(rows);
  assert.equal(await client.withLock("mixed", () => rows), rows);
  await handled;
  await client.withLock("mixed", () => [7, Promise.reject(new Error("caught")).catch(() => undefined)]);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /rejected \(no mail\), and 1 more/);
});

test("a rejection among other values never fails the call, whatever its reason is", async (t) => {
  const warnings = [];
  const client = cluster.client(t, { onWarning: (message) => warnings.push(message) });
  const reasons = [undefined, Symbol("no mail"), Object.create(null), JSON.parse('{"toString": 1}')];
  for (const reason of reasons) {
    const [id] = await client.withLock("mixed", () => [7, Promise.reject(reason)]);
    assert.equal(id, 7);
  }
  assert.equal(warnings.length, reasons.length);
});

for (const [name, handler] of [["handled", "mail.catch(() => undefined);"], ["ignored", ""]]) {
  test(`a rejection among other values that is ${name} is shown, and does not end the process`, async () => {
    const { stdout, stderr } = await runScript(cluster, `
      const [id] = await client.withLock("mixed", () => {
        const mail = client.ping().then(() => Promise.reject(new Error("no mail")));
        ${handler}
        return [7, mail];
      });
      await client.ping();
      console.log(id);`);
    assert.equal(stdout, "7\n");
    assert.match(stderr, /HoldfastWarning: .*no mail/);
  });
}

test("the holes of a sparse array are not visited, which could block the renewals", async (t) => {
  const client = cluster.client(t);
  const byId = (first) => Object.assign([], { 1: first, 4_000_000_000: "last" });
  const options = { leaseMs: 5000 };

  assert.equal((await client.withLock("sparse", options, () => byId("first")))[1], "first");
  const result = await client.withLock("sparse", options, (lock) => byId(client.ping().then(() => lock.held)));
  assert.equal(await result[1], true);

  const failed = await client.withLock("sparse", options, () => {
    return Object.assign(byId(Promise.reject(new Error("failed"))), { 4_000_000_000: Promise.resolve("last") });
  });
  await assert.rejects(failed[1], /failed/);
  assert.deepEqual(Object.keys(failed), ["1", "4000000000"]);
});

test("a negative delay releases at once", async (t) => {
  const client = cluster.client(t);
  const options = { leaseMs: 600_000, waitMs: 0 };
  await (await client.acquire("passed", options)).release({ delayMs: -1 });
  await (await client.acquireAll(["passed"], options)).release({ delayMs: -Infinity });
  await client.release("passed", (await client.acquire("passed", options)).token, { delayMs: -1 });

  await (await client.acquire("passed", { ...options, atLeastMs: 600_000 })).release({ delayMs: -1 });
  assert.ok((await client.holders("passed")).holders[0].released, "the minimum hold was cut short");
});

test("a renewal by token that names no lease renews for the grant's own", async (t) => {
  const client = cluster.client(t);
  const remainingMs = async ({ token }) => (await client.holders("own")).holders.find((each) => each.token === token).remainingMs;
  await client.acquire("own", { shared: true, leaseMs: 3_600_000 });
  const lock = await client.acquire("own", { shared: true, leaseMs: 600_000, autoRenew: false });
  await sleep(50);

  const start = performance.now();
  await client.renew("own", lock.token);
  const leaseMs = await remainingMs(lock);
  assert.ok(leaseMs <= 600_000 && leaseMs + (performance.now() - start) >= 599_990, `${leaseMs} ms are left`);

  await lock.release();
  await assert.rejects(client.renew("own", lock.token), NotHeldError);
});

test("a campaign reports why it cannot run", async (t) => {
  const controller = new AbortController();
  const client = cluster.client(t, { clusterName: "other", onWarning: (message) => controller.abort(new Error(message)) });
  await assert.rejects(client.campaign("k", { signal: controller.signal }, assert.fail), /still campaigning: .*"other"/);
});

test("another client renews and releases by token, and the holder finds out", async (t) => {
  const [client, other] = [cluster.client(t), cluster.client(t)];
  const work = client.withLock("token", { leaseMs: 9000 }, async ({ token, signal }) => {
    await other.renew("token", token, { leaseMs: 600_000 });
    assert.ok((await other.holders("token")).holders[0].remainingMs > 500_000);
    await other.release("token", `${token}\n`);
    await assert.rejects(other.release("token", token), NotHeldError);
    await assert.rejects(other.renew("token", token, { leaseMs: 1000 }), NotHeldError);
    await sleep(60_000, undefined, { signal });
  });
  await assert.rejects(work, (error) => error instanceof LockLostError && error.cause.name === "AbortError");
});

test("an aborted wait leaves the queue, and an abort reaches the function", async (t) => {
  const client = cluster.client(t);
  const controller = new AbortController();
  const { signal } = controller;
  const reason = new Error("stop");
  await client.withLock("abort", { signal }, async (lock) => {
    const waiting = client.acquire("abort", { signal });
    await waiters(client, "abort", 1);
    controller.abort(reason);
    await assert.rejects(waiting, reason);
    await waiters(client, "abort", 0);
    assert.ok(lock.held && lock.signal.reason === reason);
  });
  await assert.rejects(client.acquire("abort", { signal }), reason);
  assert.deepEqual(await tokens(client, "abort"), []);
});

test("several keys: no deadlock, all or none, and one loss is the loss of all", async (t) => {
  const client = cluster.client(t);
  await Promise.all([["a", "b", "c"], ["c", "b", "a"], ["b", "a", "b"]].map((keys) => client.withLocks(keys, {}, () => sleep(5))));
  const set = await client.acquireAll(["c", "b"]);
  assert.deepEqual([set.token("b")], await tokens(client, "b"));
  await assert.rejects(client.acquireAll(["a", "b"], { waitMs: 0 }), TimeoutError);
  assert.deepEqual(await tokens(client, "a"), []);
  await client.release("b", set.token("b"));
  assert.ok(!set.held && set.signal.aborted);
  await assert.rejects(set.release(), LockLostError);
  assert.deepEqual(await tokens(client, "c"), []);
});

test("several keys start over if one is lost during the wait", async (t) => {
  const client = cluster.client(t);
  const blocker = await client.acquire("over/b");
  const waiting = client.acquireAll(["over/a", "over/b"]);
  await waiters(client, "over/b", 1);
  const [first] = await tokens(client, "over/a");
  await client.release("over/a", first);
  await eventually(async () => (await tokens(client, "over/a")).length > 0);
  await blocker.release();
  assert.ok((await waiting).token("over/a") > first);
});

test("a candidate campaigns again after a lost term, and a watch follows it", async (t) => {
  const warnings = [];
  const client = cluster.client(t, { onWarning: (message) => warnings.push(message) });
  const controller = new AbortController();
  const { signal } = controller;
  const terms = [];
  const campaign = client.campaign("primary", { value: "db1", signal }, async (lock) => {
    terms.push(lock.token);
    await once(lock.signal, "abort");
    return "resigned";
  });
  const seen = [];
  await assert.rejects(async () => {
    for await (const { holders: [leader] } of client.watch("primary", { signal })) {
      if (!leader) continue;
      assert.equal(leader.value, "db1");
      await eventually(() => terms.includes(leader.token));
      if (seen.push(leader.token) === 1) await client.release("primary", leader.token);
      else controller.abort();
    }
  }, { name: "AbortError" });
  assert.equal(await campaign, "resigned");
  assert.deepEqual(seen, terms);
  assert.match(warnings.join(), /^campaigning again: lost the lock on "primary"/);
});

test("a leader that fails before it has noticed its loss campaigns again", async (t) => {
  const [client, other] = [cluster.client(t, { onWarning: () => undefined }), cluster.client(t)];
  let terms = 0;
  await client.campaign("fenced", {}, async ({ token }) => {
    if (++terms > 1) return;
    await other.release("fenced", token);
    throw new Error("stale token");
  });
  assert.equal(terms, 2);
});

test("close ends waits and watches, and loses locks without releasing them", async (t) => {
  const [client, other] = [cluster.client(t), cluster.client(t)];
  const lock = await client.acquire("close");
  const watch = client.watch("close");
  await watch.next();
  const ended = [client.acquire("close"), watch.next(), client.campaign("close", {}, assert.fail)].map((c) => assert.rejects(c, ClosedError));
  await waiters(other, "close", 2);
  await client.close();
  await Promise.all(ended);
  assert.ok(lock.signal.reason instanceof LockLostError);
  assert.deepEqual(await tokens(other, "close"), [lock.token]);
  await assert.rejects(client.ping(), ClosedError);
});

test("a call beyond the limit of waiting calls is busy", async (t) => {
  const client = cluster.client(t);
  const lock = await client.acquire("crowd", { leaseMs: 600_000 }); // the calls below block the event loop
  const controller = new AbortController();
  const calls = Array.from({ length: 12_288 }, () => client.acquire("crowd", { signal: controller.signal }));
  const extra = client.acquire("crowd");
  controller.abort();
  await Promise.all([assert.rejects(extra, BusyError), Promise.allSettled(calls)]);
  await lock.release();
});
