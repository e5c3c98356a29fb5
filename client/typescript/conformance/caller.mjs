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

async function bench(client, callers, seconds) {
  let pairs = 0;
  let running = true;
  const loops = Array.from({ length: Number(callers) }, async (_, i) => {
    const key = `bench/typescript/${process.pid}/${i}`;
    for (; running; pairs++) await (await client.acquire(key)).release();
  });
  await sleep(1000);
  const [before, start] = [pairs, performance.now()];
  await sleep(Number(seconds) * 1000);
  console.log(((pairs - before) * 1000 / (performance.now() - start)).toFixed(1));
  running = false;
  await Promise.all(loops);
}

const [mode, endpoints, ...args] = process.argv.slice(2);
const run = { count, fresh, bench }[mode];
if (!run) {
  console.error("usage: caller count ENDPOINTS KEY | caller fresh ENDPOINTS PREFIX | "
    + "caller bench ENDPOINTS CALLERS SECONDS");
  process.exit(2);
}
await run(new Client(endpoints), ...args);
