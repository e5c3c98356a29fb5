// Production builds by esbuild, which run where no node_modules is.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { packageDir, run, startCluster, tool } from "./harness.mjs";

const dir = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
const cwd = join(dir, "project");
mkdirSync(join(cwd, "node_modules"), { recursive: true });
symlinkSync(packageDir, join(cwd, "node_modules/holdfast"));
const cluster = await startCluster();

writeFileSync(join(cwd, "library.cjs"), 'module.exports = require("holdfast");');
writeFileSync(join(cwd, "main.mjs"), `
  import assert from "node:assert/strict";
  import whole, { Client, LockLostError, NotHeldError, TimeoutError } from "holdfast";
  import required from "./library.cjs";

  async function main(key) {
    assert.equal(required.TimeoutError, TimeoutError);
    assert.equal(whole.Client, Client);
    for (const [name, kind] of Object.entries(required)) if (name !== "Client") assert.equal(new kind("").name, name);
    assert.throws(() => new Client("a", { tls: { cert: "-----BEGIN", key: "-----BEGIN" } }), /load the TLS options: .*PEM/);

    const client = Client.fromEnv();
    await assert.rejects(client.withLock(key, async (lock) => {
      const error = await client.acquire(key, { waitMs: 0 }).catch((thrown) => thrown);
      assert.ok(error instanceof TimeoutError);
      assert.equal(error.code, "timeout");
      assert.match(error.stack, /^TimeoutError: acquire/);
      for await (const state of client.watch(key)) if (state.holders[0].token === lock.token) break;
      await client.release(key, JSON.parse(JSON.stringify(lock)).token);
      assert.ok(lock.signal.reason instanceof NotHeldError);
    }), (error) => error instanceof LockLostError && error.cause === undefined);
    await assert.rejects(client.withLock(key, async function* () {}), TypeError);
    await (await client.acquireAll([key, key + "/2"]))[Symbol.asyncDispose]();
    await client.close();
  }
  main(String(process.pid)).then(() => console.log("done"));`);

let outputs = 0;

async function build(format, flags) {
  const output = join(dir, `${outputs++}.${format === "esm" ? "mjs" : "cjs"}`);
  const { stderr } = await run(tool(".bin/esbuild"), [
    "main.mjs", "--bundle", "--platform=node", `--format=${format}`, `--outfile=${output}`, "--log-level=warning", ...flags,
  ], { cwd });
  assert.equal(stderr, "");
  return output;
}

async function passes(file) {
  const { stdout, stderr } = await run(process.execPath, [file], { cwd: dir, env: { ...process.env, HOLDFAST_ENDPOINTS: cluster.endpoints[0] } });
  assert.equal(stdout + stderr, "done\n");
}

describe("a bundle", { concurrency: 2 }, () => {
  after(async () => {
    await cluster.stop();
    rmSync(dir, { recursive: true });
  });

  for (const format of ["esm", "cjs"]) {
    for (const flags of ["--target=node26", "--minify --target=es2020", "--minify --keep-names --conditions=production"]) {
      it(`works as ${format} with ${flags}`, async () => passes(await build(format, flags.split(" "))));
    }
  }
});
