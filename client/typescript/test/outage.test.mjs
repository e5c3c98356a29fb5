// Outages that are longer than the lease, against a scripted leader.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, LockLostError, RefusedError } from "../dist/index.js";
import { eventually, run, runScript } from "./harness.mjs";
import { Leader } from "./leader.mjs";

/** With such a lease, every acquire is an `X` and every keep an `L`. */
const OPTIONS = { leaseMs: 4500 };

async function start(t) {
  const { leader, client } = await Leader.start(t);
  leader.on.X = (request) => leader.grant(request);
  leader.on.L = ({ reply }) => reply("K");
  return { leader, client };
}

/** Loses the lock in an outage, and then waits until each of its grants has been renewed twice. */
async function outlast(leader, lock) {
  leader.hangUp(Infinity);
  await eventually(() => !lock.held);
  const renewed = [];
  leader.on.L = ({ subject, reply }) => {
    renewed.push(subject);
    reply("K");
  };
  leader.hangUp();
  await eventually(() => [...leader.grants.keys()].every((token) => renewed.filter((each) => each === token).length >= 2));
  assert.ok(!lock.held && lock.signal.aborted && leader.grants.size > 0);
}

describe("after an outage", { concurrency: true }, () => {
  it("all keys of a running function are renewed", async (t) => {
    const { leader, client } = await start(t);
    const work = client.withLocks(["a", "b"], OPTIONS, (locks) => outlast(leader, locks));
    await assert.rejects(work, (error) => error instanceof LockLostError && !error.cause);
    await eventually(() => leader.grants.size === 0);
  });

  it("the key of an `await using` block is renewed", async (t) => {
    const { leader, client } = await start(t);
    const lock = await client.acquire("k", OPTIONS);
    const dispose = lock[Symbol.asyncDispose]; // as the declaration does
    await outlast(leader, lock);
    await assert.rejects(dispose.call(lock), LockLostError);
    await eventually(() => leader.grants.size === 0);
  });

  it("a closed client renews the key of a function, and warns", async (t) => {
    const warnings = [];
    const { leader } = await start(t);
    const client = new Client(leader.endpoints, { onWarning: (text) => warnings.push(text) });
    const work = client.withLock("k", OPTIONS, async (lock) => {
      await client.close();
      await eventually(() => warnings.length > 0);
      await outlast(leader, lock);
    });
    await assert.rejects(work, (error) => error instanceof LockLostError && !error.cause);
    assert.match(warnings[0], /"k" was lost \d+ s ago, but is still renewed.*holdfast break/);
    await eventually(() => leader.grants.size === 0);
  });

  it("a closed client renews the key of an `await using` block", async (t) => {
    const { leader, client } = await start(t);
    const lock = await client.acquire("k", OPTIONS);
    const dispose = lock[Symbol.asyncDispose];
    await client.close();
    await outlast(leader, lock);
    await assert.rejects(dispose.call(lock), LockLostError);
    await eventually(() => leader.grants.size === 0);
  });

  it("the warnings name only the keys of a set that are still renewed", async (t) => {
    const warnings = [];
    const { leader } = await start(t);
    const client = new Client(leader.endpoints, { onWarning: (text) => warnings.push(text) });
    t.after(() => client.close());
    const work = client.withLocks(["broken", "kept"], OPTIONS, (locks) => {
      leader.on.L = ({ subject, reply }) => reply(subject === locks.token("broken") ? "N" : "K");
      return eventually(() => warnings.length > 0);
    });
    await assert.rejects(work, LockLostError);
    assert.deepEqual(warnings.map((text) => /"(.*)".*still renewed/.exec(text)[1]), ["kept"]);
  });

  it("many releases arrive, and repeating one reports no loss", async (t) => {
    const { leader, client } = await start(t);
    const locks = await Promise.all(Array.from({ length: 200 }, (_, i) => client.acquire(`k${i}`, { leaseMs: 600_000 })));
    leader.hangUp(Infinity);
    await Promise.all(locks.map((lock) => assert.rejects(lock.release())));
    leader.hangUp();
    await eventually(() => leader.grants.size === 0);
    await locks[0].release();
  });
});

describe("a lock that its caller releases", { concurrency: true }, () => {
  for (const [form, acquire] of Object.entries({
    acquire: (client) => client.acquire("a", OPTIONS),
    acquireAll: (client) => client.acquireAll(["a", "b"], OPTIONS),
  })) {
    for (const [sign, tell] of Object.entries({
      held: (lock) => assert.ok(!lock.held),
      signal: (lock) => assert.ok(lock.signal.aborted),
      renew: (lock) => assert.rejects(lock.renew(), LockLostError),
      "a refused release": (lock) => assert.rejects(lock.release({ delayMs: NaN }), RefusedError),
    })) {
      it(`the lost lock of ${form} is renewed, despite a lost hook, until ${sign}`, async (t) => {
        const { leader } = await start(t);
        const client = new Client(leader.endpoints, { hooks: { lost: (lock) => JSON.stringify(lock) } });
        t.after(() => client.close());
        const lock = await acquire(client);
        await outlast(leader, { get held() { return lock.toJSON().held; }, signal: AbortSignal.abort() });

        await tell(lock);
        await client.ping(); // any keep in flight has arrived
        let keeps = 0;
        leader.on.L = () => keeps++;
        await sleep(OPTIONS.leaseMs / 2);
        assert.equal(keeps, 0);
      });
    }
  }

  it("a key whose sibling is broken is renewed until the program checks", async (t) => {
    const { leader, client } = await start(t);
    let keeps = 0;
    leader.on.L = ({ subject, reply }) => {
      if (subject === 2n) keeps++;
      reply(subject === 1n ? "N" : "K");
    };
    const locks = await client.acquireAll(["broken", "kept"], OPTIONS);
    await eventually(() => keeps >= 3);

    assert.ok(!locks.held);
    await client.ping();
    const before = keeps;
    await sleep(OPTIONS.leaseMs / 2);
    assert.equal(keeps, before);
  });
});

/** Makes every call that can tell the program of a loss. */
function inspect(lock) {
  assert.ok(!lock.held && lock.signal.aborted);
  return assert.rejects(lock.renew(), LockLostError);
}

/** Loses a lock in an outage, calls `meanwhile`, and reports whether the lock is renewed once the leader is back. */
async function isRenewedAfter(leader, client, lock, meanwhile) {
  leader.hangUp(Infinity);
  await eventually(() => !lock.toJSON().held);
  await meanwhile();

  let keeps = 0;
  leader.on.L = ({ reply }) => {
    keeps++;
    reply("K");
  };
  leader.hangUp();
  await client.ping();
  await sleep(OPTIONS.leaseMs / 2);
  return keeps > 0;
}

describe("a lost lock and a hook", { concurrency: true }, () => {
  for (const [name, hook, tells] of [
    ["a hook's calls tell nothing", (lock, done) => void inspect(lock).then(done), false],
    ["an async hook's calls tell nothing", (lock, done) => sleep(1).then(() => inspect(lock)).then(done), false],
    ["a callback that outlasts its hook is told", (lock, done) => queueMicrotask(() => inspect(lock).then(done)), true],
  ]) {
    it(name, async (t) => {
      const { leader } = await start(t);
      const { promise: inspected, resolve } = Promise.withResolvers();
      const client = new Client(leader.endpoints, { hooks: { lost: (given) => hook(given, () => resolve(given)) } });
      t.after(() => client.close());
      const lock = await client.acquire("a", OPTIONS);
      assert.equal(await isRenewedAfter(leader, client, lock, () => inspected), !tells);
      assert.equal(await inspected, lock);
    });
  }

  it("the program is told while a hook runs", async (t) => {
    const { leader } = await start(t);
    const { promise: started, resolve } = Promise.withResolvers();
    const client = new Client(leader.endpoints, { hooks: { lost: () => new Promise(() => resolve()) } });
    t.after(() => client.close());
    const lock = await client.acquire("a", OPTIONS);
    assert.ok(!await isRenewedAfter(leader, client, lock, () => started.then(() => inspect(lock))));
  });

  it("a hook is told of a lock that it has acquired", async (t) => {
    const { leader } = await start(t);
    const standBy = async () => {
      const lock = await client.acquire("a", OPTIONS);
      return isRenewedAfter(leader, client, lock, () => inspect(lock));
    };
    let renewed;
    const client = new Client(leader.endpoints, { hooks: { done: () => (renewed ??= standBy()) } });
    t.after(() => client.close());
    await client.ping();
    await eventually(() => renewed !== undefined);
    assert.equal(await renewed, false);
  });
});

describe("after a release that is refused for its options", { concurrency: true }, () => {
  const refuse = (lock, options = { delayMs: NaN }) => assert.rejects(lock.release(options), RefusedError);

  for (const options of [{ delayMs: 86_400_001 }, { delayMs: "1" }, { delay: 1 }, null]) {
    it(`locks end with their lease, for ${JSON.stringify(options)}`, async (t) => {
      const { leader, client } = await start(t);
      const locks = [await client.acquire("a", OPTIONS), await client.acquireAll(["b", "c"], OPTIONS)];
      for (const lock of locks) await refuse(lock, options);
      await eventually(() => locks.every((lock) => !lock.toJSON().held));
      assert.equal(leader.grants.size, 3);
    });
  }

  it("a lock is still held, and a corrected release works", async (t) => {
    const { leader, client } = await start(t);
    const lock = await client.acquire("k", { leaseMs: 600_000 });
    await refuse(lock);
    assert.ok(lock.held && !lock.signal.aborted);
    await lock.release();
    assert.equal(leader.grants.size, 0);
  });

  it("the locks of a function and of an `await using` block are still renewed", async (t) => {
    const { leader, client } = await start(t);
    const declared = await client.acquire("block", OPTIONS);
    assert.ok(declared[Symbol.asyncDispose]);
    await client.withLock("function", OPTIONS, async (lock) => {
      await Promise.all([refuse(declared), refuse(lock)]);
      const renewed = [];
      leader.on.L = ({ subject, reply }) => {
        renewed.push(subject);
        reply("K");
      };
      await eventually(() => [lock, declared].every(({ token }) => renewed.filter((each) => each === token).length >= 2));
    });
  });
});

describe("a process whose connection attempts hang", { concurrency: true }, () => {
  /** Runs code that must exit by itself, although the leader goes down at the first request with this op. */
  async function exits(t, op, code) {
    const { leader } = await start(t);
    leader.on[op] = () => leader.hangUp(Infinity);
    const silent = Array.from({ length: 30 }, (_, i) => `127.0.1.${i}:1`);
    await runScript({ endpoints: [...leader.endpoints, ...silent] }, `
      const { Socket } = await import("node:net");
      const { connect } = Socket.prototype;
      Socket.prototype.connect = function (options) {
        if (options.host === "127.0.0.1") return connect.call(this, options);
        const pending = setInterval(() => undefined, 1000); // keeps the process alive, as a real attempt does
        return this.on("close", () => clearInterval(pending));
      };
      ${code}`);
  }

  it("exits with an unanswered release", (t) => exits(t, "R", `
    const lock = await client.acquire("k", { leaseMs: 600_000 });
    await assert.rejects(lock.release());`));

  it("exits with a lost lock that is still renewed", (t) => exits(t, "L", `
    const lock = await client.acquire("k", { leaseMs: 4500 });
    while (lock.toJSON().held) await new Promise((resolve) => setTimeout(resolve, 100));`));

  it("exits after close, with a block that never ends", (t) => exits(t, "L", `
    globalThis.lock = await client.acquire("k", { leaseMs: 4500 });
    assert.ok(lock[Symbol.asyncDispose]);
    await client.close();
    setTimeout(() => undefined, 2000); // until the renewal has begun`));

  it("exits after close, with a function that never ends", (t) => exits(t, "L", `
    await new Promise((entered) => client.withLock("k", { leaseMs: 4500 }, () => new Promise(() => entered())));
    await client.close();`));
});

/** Runs code with these names as endpoints. A lookup finds the leader, until the code replaces `answer`. */
function withNames(leader, names, code) {
  const port = leader.endpoints[0].split(":")[1];
  return runScript({ endpoints: names.map((name) => `${name}:${port}`) }, `
    const found = async () => [{ address: "127.0.0.1" }];
    const never = () => new Promise(() => undefined);
    let answer = found;
    (await import("node:dns/promises")).default.lookup = (name) => answer(name);
    ${code}`);
}

describe("a client whose lookups hang", { concurrency: true }, () => {
  const onlyA = "answer = (name) => (name === 'a.test' ? found() : never())";
  const cases = [
    ["no name answers", "", "answer = never"],
    ["one name has never answered", onlyA, ""],
    ["one name is silent, and the other loses its address for a while", "", `
      let empty = 3;
      answer = (name) => (name === "b.test" ? never() : empty-- > 0 ? Promise.resolve([]) : found())`],
  ];
  for (const [name, atStart, atRestart] of cases) {
    it(`renews a function's key after a restart if ${name}`, async (t) => {
      const { leader } = await start(t);
      await withNames(leader, ["a.test", "b.test"], `
        const { Socket } = await import("node:net");
        const { connect } = Socket.prototype;
        const sockets = [];
        let refusals = 0;
        let renewed;
        Socket.prototype.connect = function (options) {
          sockets.push(this.on("data", (data) => String(data).startsWith("K") && renewed?.()));
          return refusals-- > 0 ? this.destroy(new Error("ECONNREFUSED")) : connect.call(this, options);
        };
        ${atStart};
        const working = setInterval(() => undefined, 1000);
        await assert.rejects(client.withLock("k", { leaseMs: 4500 }, async () => {
          void client.close();
          ${atRestart};
          refusals = 4;
          sockets.forEach((socket) => socket.destroy());
          await new Promise((resolve) => (renewed = resolve));
        }), holdfast.LockLostError);
        clearInterval(working);`);
    });
  }

  it("lets an idle process exit, although the lookups overlap", async (t) => {
    const { leader } = await start(t);
    leader.on.L = () => leader.hangUp(Infinity);
    await withNames(leader, Array.from({ length: 6 }, (_, i) => `${i}.test`), `
      await new Promise((entered) => client.withLock("k", { leaseMs: 4500 }, () => new Promise(() => entered())));
      const searching = setInterval(() => undefined, 1000);
      answer = (name) => new Promise((_, reject) => {
        clearInterval(searching);
        setTimeout(reject, 900 + 130 * parseInt(name), new Error("EAI_AGAIN")); // keeps the process alive, as a lookup does
      });
      await client.close();`);
  });

  it("lets a process exit that is connected to a member, and keeps trying its endpoints", async (t) => {
    const [{ leader }, { leader: next }] = await Promise.all([start(t), start(t)]);
    leader.members = next.endpoints;
    leader.on.F = leader.on.X = () => leader.hangUp(Infinity);
    next.on.X = (request) => next.grant(request);
    await withNames(leader, Array.from({ length: 6 }, (_, i) => `${i}.test`), `
      await client.ping();
      let allowed = Infinity;
      answer = (name) => new Promise((_, reject) => {
        if (--allowed < 0) process.exit(1);
        setTimeout(reject, 3000 + 600 * parseInt(name), new Error("EAI_AGAIN"));
      });
      await client.withLock("k", { waitMs: 30_000 }, () => undefined);
      allowed = 6; // one more round`);
  });
});

/** Runs code in which connections to other hosts hang, and lookups are slow and find only local.test. */
const withSilence = (leader, code) => runScript(leader, `
  const { Socket } = await import("node:net");
  const { connect } = Socket.prototype;
  const dials = [];
  Socket.prototype.connect = function (options) {
    dials.push({ ...options, at: performance.now() });
    if (options.host === "127.0.0.1") return connect.call(this, options);
    const pending = setInterval(() => undefined, 1000); // keeps the process alive, as a real attempt does
    Object.defineProperty(this, "connecting", { value: true, writable: true });
    return this.on("close", () => clearInterval(pending));
  };
  const { default: dns } = await import("node:dns/promises");
  dns.lookup = async (name) => {
    await new Promise((resolve) => setTimeout(resolve, 700));
    if (name !== "local.test") throw new Error("EAI_AGAIN");
    return [{ address: "127.0.0.1" }];
  };
  ${code}`);

describe("a client whose members are unreachable", { concurrency: true }, () => {
  const hanging = Array.from({ length: 4 }, (_, i) => [`127.0.1.${i}:1`, `silent${i}.test:1`]).flat();

  it("finds the one that leads", async (t) => {
    const [{ leader }, { leader: next }] = await Promise.all([start(t), start(t)]);
    leader.members = ["not/valid", ...hanging, next.endpoints[0].replace("127.0.0.1", "local.test")];
    leader.on.F = leader.on.X = () => leader.hangUp(Infinity);
    next.on.X = (request) => next.grant(request);
    await withSilence(leader, "await client.withLock('k', { waitMs: 30_000 }, () => undefined)");
  });

  it("looks up one of them at a time", async (t) => {
    const { leader } = await start(t);
    leader.members = hanging;
    leader.on.R = () => leader.hangUp(Infinity);
    await withSilence(leader, `
      const { lookup } = dns;
      const names = new Set();
      let pending = 0;
      let most = 0;
      dns.lookup = (name) => {
        names.add(name);
        most = Math.max(most, ++pending);
        return lookup(name).finally(() => pending--);
      };
      await (await client.acquire("k")).release().catch(() => undefined);
      while (names.size < 4) await assert.rejects(client.ping());
      assert.equal(most, 1);`);
  });

  it("names none of them in an error", async (t) => {
    const { leader } = await start(t);
    leader.members = hanging;
    leader.on.R = () => leader.hangUp(Infinity);
    await withSilence(leader, `
      await (await client.acquire("k")).release().catch(() => undefined);
      await assert.rejects(client.ping(), ({ message }) => /127.0.0.1/.test(message) && !/127.0.1|silent/.test(message));
      assert.ok(dials.some(({ port }) => port === 1));`);
  });

  it("keeps dialing its endpoint after close, and then exits", async (t) => {
    const { leader } = await start(t);
    leader.members = hanging;
    leader.on.L = () => leader.hangUp(Infinity);
    await withSilence(leader, `
      await new Promise((entered) => client.withLock("k", { leaseMs: 4500 }, () => new Promise(() => entered())));
      await client.close();
      const duringHang = ({ at }) => dials.some((other) => other.port === 1 && at > other.at + 350 && at < other.at + 950);
      while (!dials.some((dial) => dial.port !== 1 && duringHang(dial))) await new Promise((resolve) => setTimeout(resolve, 50));`);
  });
});

it("a session has TCP keepalive", async (t) => {
  const { leader, client } = await start(t);
  await client.ping();
  await eventually(async () => (await run("ss", ["-tno", "dst", leader.endpoints[0]])).stdout.includes("keepalive"));
});
