// Usage: node scenarios.mjs SCENARIO PORT [OPTION]. The drivers have their default settings.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { Redlock as SesameRedlock } from "@sesamecare-oss/redlock";
import { Redis } from "ioredis";
import Warlock from "node-redis-warlock";
import nodeRedis from "redis";
import { Mutex, Semaphore } from "redis-semaphore";
import Redlock5 from "redlock";
import Redlock4 from "redlock4";

const [scenario, port, option] = process.argv.slice(2);
const url = `redis://127.0.0.1:${port}`;
const TTL = 600_000;

/** Has the test take a step, and waits until it has. */
async function step(name) {
  console.log(`step: ${name}`);
  await once(process.stdin, "data");
}

/** Returns the messages of a failed acquire of redlock 5, which keeps them apart by attempt and server. */
async function reasons(error) {
  const attempts = await Promise.all(error.attempts);
  return attempts.flatMap((attempt) => [...attempt.votesAgainst.values()]).join();
}

const scenarios = {
  async redlock() {
    const redis = new Redis(url);
    const Redlock = { 4: Redlock4, 5: Redlock5, sesamecare: SesameRedlock }[option];
    const redlock = new Redlock([redis], { retryCount: 0 });
    const taken = /Exceeded 0 attempts|unable to achieve a quorum/;
    let lock = await redlock.acquire(["job"], TTL);

    await step("fail over");
    lock = await lock.extend(2 * TTL);
    assert.ok((await redis.pttl("job")) > TTL);
    await assert.rejects(redlock.acquire(["job"], TTL), taken);

    await (option === "4" ? lock.unlock() : lock.release());
    await redlock.acquire(["job"], TTL);
  },

  async "two-keys"() {
    const redis = new Redis(url);
    const redlock = new Redlock5([redis], { retryCount: 0 });
    const failure = () => redlock.acquire(["a", "b"], TTL).then(() => "acquired", reasons);
    assert.match(await failure(), /HOLDFAST using several keys/);
    assert.deepEqual([await redis.get("a"), await redis.get("b")], [null, null]);

    await redlock.acquire(["a"], TTL);
    assert.match(await failure(), /ResourceLockedError/);
  },

  // option is the manual's way to end.
  async "redis-semaphore"() {
    const redis = new Redis(url);
    const other = new Redis(url);
    const mutex = new Mutex(redis, "job", { lockTimeout: TTL, refreshInterval: 100 });
    const rival = new Mutex(other, "job", { acquireAttemptsLimit: 1 });
    await mutex.acquire();

    await step("fail over");
    await other.pexpire("mutex:job", TTL / 2);
    while ((await other.pttl("mutex:job")) <= TTL / 2) {
      await sleep(50); // until the next refresh
    }
    assert.equal(await rival.tryAcquire(), false);
    await assert.rejects(new Semaphore(other, "pool", 2).acquire(), /HOLDFAST/);

    const AsyncFunction = step.constructor;
    await new AsyncFunction("mutex", "redis", option)(mutex, redis);
    assert.equal(await rival.tryAcquire(), true);
  },

  async warlock() {
    const redis = nodeRedis.createClient(url);
    const warlock = Warlock(redis);
    const pttl = () => promisify(redis.pttl).call(redis, "job:lock");
    const lock = () => new Promise((resolve, reject) => {
      warlock.lock("job", TTL, (error, unlock, id) => (error ? reject(error) : resolve(unlock && id)));
    });
    const id = await lock();

    await step("fail over");
    assert.equal(await warlock.touch("job", id, 2 * TTL), "OK");
    assert.ok((await pttl()) > TTL);
    assert.equal(await lock(), false);

    // Neither another's lock nor the gateway's refusal is an error.
    assert.equal(await warlock.touch("job", "another", TTL), 0);
    assert.equal(await warlock.touch("job", id, 1000 * TTL), undefined);

    assert.equal(await promisify((done) => void warlock.unlock("job", id, done))(), 1);
    assert.ok(await lock());
  },

  // option is a password. The test checks the outcome of the first command.
  async login() {
    const redis = new Redis(`redis://:${option}@127.0.0.1:${port}`);
    redis.on("error", () => {}); // the command gets it too
    const began = Date.now();
    const outcome = await redis.set("job", "a", "PX", TTL, "NX").catch((error) => error.message);
    console.error(`${outcome} after ${Date.now() - began} ms`);
    await step(outcome.split(" ")[0]);
  },
};

await scenarios[scenario]();
process.exit(0);
