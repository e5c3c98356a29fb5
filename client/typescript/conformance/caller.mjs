// The caller for the cross-language counter test and the benchmark. See client/conformance/README.md.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, HoldfastError } from "../dist/index.js";

async function count(client, key) {
  const input = createInterface({ input: process.stdin }).on("close", () => process.exit(0));
  const lines = input[Symbol.asyncIterator]();
  const ask = async (question) => {
    console.log(question);
    return (await lines.next()).value;
  };
  for (;;) {
    try {
      await client.withLock(key, { waitMs: 30_000, leaseMs: 3000 }, async ({ token }) => {
        const value = await ask(`read ${token}`);
        if (value !== "stale") await ask(`write ${token} ${BigInt(value) + 1n}`);
      });
    } catch (error) {
      if (!(error instanceof HoldfastError)) throw error;
    }
  }
}

async function fresh(client, prefix) {
  for (let i = 0; ; i++) {
    await client.withLock(`${prefix}${i}`, {}, ({ token }) => console.log(`${token}`));
    await sleep(5);
  }
}

const nothing = () => undefined;

/** What the benchmark repeats. Each gets its caller's key, and the number of that caller's earlier calls. */
const FORMS = {
  pair: async (client, key) => (await client.acquire(key)).release(),
  function: (client, key, calls) => client.withLock(`${key}/${calls}`, nothing),
  async once(client, key, calls) {
    const { ran } = await client.once(`${key}/${calls}`, 1000, nothing);
    if (!ran) throw new Error(`the new job ${key}/${calls} was skipped`);
  },
  async skip(client, key, calls) {
    const { ran } = await client.once(key, 600_000, nothing);
    if (ran !== (calls === 0)) throw new Error(`call ${calls} of ${key} ${ran ? "ran" : "was skipped"}`);
  },
};

function usage() {
  console.error("usage: caller count ENDPOINTS KEY | caller fresh ENDPOINTS PREFIX | "
    + "caller bench ENDPOINTS CALLERS SECONDS [function|once|skip]");
  process.exit(2);
}

async function bench(client, callers, seconds, form = "pair") {
  const call = FORMS[form] ?? usage();
  let pairs = 0;
  let running = true;
  const loops = Array.from({ length: Number(callers) }, async (_, i) => {
    const key = `bench/typescript/${process.pid}/${i}`;
    for (let calls = 0; running; calls++) {
      await call(client, key, calls);
      pairs++;
    }
  });
  await sleep(1000);
  const [before, start] = [pairs, performance.now()];
  await sleep(Number(seconds) * 1000);
  console.log(((pairs - before) * 1000 / (performance.now() - start)).toFixed(1));
  running = false;
  await Promise.all(loops);
}

const [mode, endpoints, ...args] = process.argv.slice(2);
const run = { count, fresh, bench }[mode] ?? usage();
await run(new Client(endpoints), ...args);
