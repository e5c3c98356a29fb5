// Real clusters and child processes for the tests. The server is $HOLDFAST_TEST_BINARY, or what "make build" built.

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
/** The text of the client's pages. */
export const manual = ["README.md", "reference.md"].map((page) => readFileSync(join(packageDir, page), "utf8")).join("\n");
export const binary = process.env.HOLDFAST_TEST_BINARY || join(root, "bin/holdfast");
/** Returns the path of one of the development dependencies, or of a file among them. */
export const tool = (name) => join(packageDir, "node_modules", name);

/** Runs a program that must exit by itself with status 0, and resolves to its output. */
export async function run(program, args, options = {}) {
  try {
    return await promisify(execFile)(program, args, { timeout: 180_000, ...options });
  } catch (error) {
    throw new Error(`${error.message}\n${error.stdout}`);
  }
}

/** Resolves to the first truthy result of `condition`. */
export async function eventually(condition) {
  for (const deadline = Date.now() + 90_000; Date.now() < deadline; await sleep(20)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${condition}`);
}

/** Resolves to a server on the port, or to nothing if the port is taken. */
function listen(port) {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(undefined));
    server.listen(port, "127.0.0.1", () => resolve(server.unref()));
  });
}

/**
 * Resolves to the first of 29 free ports below the ephemeral range. This process listens on the next one until it
 * exits, which keeps other test files away while a node is starting or down.
 */
function reservePorts() {
  return eventually(async () => {
    const base = 10_000 + 30 * Math.floor(Math.random() * 200);
    if (!await listen(base + 29)) return false;
    const servers = await Promise.all(Array.from({ length: 29 }, (_, i) => listen(base + i)));
    await Promise.all(servers.map((server) => server && once(server.close(), "close")));
    return servers.every(Boolean) && base;
  });
}

/** A node's ports, in the order of their numbers. */
const PORTS = ["client", "peer", "admin", "http"];

/**
 * Starts a cluster and waits until it has a leader. By default it is a single node, which no election can disturb.
 * A replicated one has three nodes, whose timeouts outlast the pauses of a busy machine, and can have TLS.
 */
export async function startCluster({ replicated = false, tls = false, flags = [] } = {}) {
  const base = await reservePorts();
  const nodes = replicated ? ["n1", "n2", "n3"] : ["n1"];
  const alive = new Set(nodes);
  const address = (node, port) => `127.0.0.1:${base + 10 * nodes.indexOf(node) + PORTS.indexOf(port)}`;
  const probe = (node, path) => fetch(`http://${address(node, "admin")}${path}`, { signal: AbortSignal.timeout(3000) })
    .then((reply) => reply.ok && node, () => false);
  const dir = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
  const args = replicated
    ? ["dev", `--base-port=${base}`, `--data-dir=${dir}`, `--tls=${tls}`, "--", "--heartbeat-timeout", "2s"]
    : ["serve", "--node-id=n1", `--data-dir=${dir}/data`, `--peers=n1=${address("n1", "peer")}`,
      ...PORTS.map((port) => `--${port}-addr=${address("n1", port)}`)];
  const log = openSync(join(dir, "output"), "w");
  const output = () => readFileSync(join(dir, "output"), "utf8");
  const server = spawn(binary, [...args, "--store-timeout", "60s", ...flags], { stdio: ["ignore", log, log] });
  const exited = once(server, "exit");
  process.on("exit", () => server.kill());
  await eventually(() => {
    if (server.exitCode !== null) throw new Error(`holdfast exited:\n${output()}`);
    return replicated ? output().includes("is ready") : probe("n1", "/v1/leader");
  });
  const endpoints = nodes.map((node) => address(node, "client"));
  return {
    dir,
    endpoints,
    address,
    /** Returns a client that is closed with the test. */
    client(t, options, addresses = endpoints) {
      const client = new Client(addresses, options);
      t.after(() => client.close());
      return client;
    },
    /** Waits until a node other than `except` leads, and resolves to its name. */
    leader: (except) => eventually(async () => {
      return (await Promise.all(nodes.map((node) => node !== except && probe(node, "/v1/leader")))).find(Boolean);
    }),
    ready: () => Promise.all([...alive].map((node) => eventually(() => probe(node, "/readyz")))),
    /** Signals a live node directly, because the leader could change while "holdfast dev stop" starts. */
    signal(node, signal) {
      if (alive.has(node)) process.kill(Number(new RegExp(`${node} +pid (\\d+)`).exec(output())[1]), `SIG${signal}`);
      if (signal === "KILL") alive.delete(node);
    },
    async stop() {
      server.kill();
      await exited;
      rmSync(dir, { recursive: true });
    },
  };
}

/** Runs a module in a new process, with `holdfast`, `assert` and a `client` of the cluster in scope. */
export function runScript(cluster, code, env = {}) {
  const prelude = `
    import assert from "node:assert/strict";
    import * as holdfast from ${JSON.stringify(new URL("../dist/index.js", import.meta.url))};
    const client = new holdfast.Client(${JSON.stringify(cluster.endpoints)});`;
  return run(process.execPath, ["--input-type=module", "--eval", prelude + code], { env: { ...process.env, ...env } });
}

export function waiters(client, key, count) {
  return eventually(async () => (await client.holders(key)).waiters === count);
}

export async function tokens(client, key) {
  return (await client.holders(key)).holders.map((holder) => holder.token);
}
