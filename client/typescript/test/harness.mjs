// Real clusters and child processes for the tests. "make build" provides the server.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Client } from "../dist/index.js";

export const packageDir = fileURLToPath(new URL("..", import.meta.url));
export const root = join(packageDir, "../..");
export const binary = join(root, "bin/holdfast");

/** Runs a program that must exit by itself with status 0, and resolves to its output. */
export async function run(program, args, options = {}) {
  try {
    return await promisify(execFile)(program, args, { timeout: 60_000, ...options });
  } catch (error) {
    throw new Error(`${error.message}\n${error.stdout}`);
  }
}

/** Resolves to the first truthy result of `condition`. */
export async function eventually(condition) {
  for (const deadline = Date.now() + 30_000; Date.now() < deadline; await sleep(20)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${condition}`);
}

function isFree(port) {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}

/** Starts three nodes with "holdfast dev", and waits until they have elected a leader. */
export async function startCluster(flags = []) {
  const base = await eventually(async () => {
    const port = 10_000 + 30 * Math.floor(Math.random() * 200); // below the ephemeral range
    const free = await Promise.all([0, 10, 20].flatMap((node) => [0, 1, 2, 3].map((i) => isFree(port + node + i))));
    return free.every(Boolean) && port;
  });
  const dir = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
  const place = ["--base-port", String(base), "--data-dir", dir];
  const log = openSync(join(dir, "dev.out"), "w");
  const dev = spawn(binary, ["dev", ...place, ...flags], { stdio: ["ignore", log, log] });
  const exited = once(dev, "exit");
  process.on("exit", () => dev.kill());
  await eventually(() => {
    const output = readFileSync(join(dir, "dev.out"), "utf8");
    if (dev.exitCode !== null) throw new Error(`holdfast dev exited:\n${output}`);
    return output.includes("holdfast lock");
  });
  const endpoints = [0, 10, 20].map((offset) => `127.0.0.1:${base + offset}`);
  const leads = (i) => fetch(`http://127.0.0.1:${base + 10 * i + 2}/v1/leader`).then((reply) => reply.ok && `n${i + 1}`, () => false);
  return {
    dir,
    endpoints,
    /** Returns a client that is closed with the test. */
    client(t, options, addresses = endpoints) {
      const client = new Client(addresses, options);
      t.after(() => client.close());
      return client;
    },
    leader: () => eventually(async () => (await Promise.all([0, 1, 2].map(leads))).find(Boolean)),
    signal: (node, signal) => run(binary, ["dev", "stop", node, "--signal", signal, ...place]),
    restart: (node) => run(binary, ["dev", "start", node, ...place]),
    async stop() {
      dev.kill();
      await exited;
      rmSync(dir, { recursive: true });
    },
  };
}

/** Runs a module in a new process, with `holdfast`, `assert` and a `client` of the cluster in scope. */
export function runScript(cluster, code) {
  const prelude = `
    import assert from "node:assert/strict";
    import * as holdfast from ${JSON.stringify(new URL("../dist/index.js", import.meta.url))};
    const client = new holdfast.Client(${JSON.stringify(cluster.endpoints)});`;
  return run(process.execPath, ["--input-type=module", "--eval", prelude + code]);
}

export function waiters(client, key, count) {
  return eventually(async () => (await client.holders(key)).waiters === count);
}

export async function tokens(client, key) {
  return (await client.holders(key)).holders.map((holder) => holder.token);
}
