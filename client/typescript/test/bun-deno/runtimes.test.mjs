// What the manual claims for Bun and Deno, and for a /proc that hides the uptime. The clocks here are real.

import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { run, startCluster, tool } from "../harness.mjs";
import { load, MOCKS, program } from "../mocks.mjs";
import { Project } from "../project.mjs";
import { compileExamples, runExamples } from "../types.mjs";

const RUNTIMES = {
  Bun: ["bun"],
  Deno: ["deno", "run", "--allow-net", "--allow-env", "--allow-sys", "--allow-read"],
};
const HIDE_UPTIME = [
  "unshare", "--user", "--map-root-user", "--mount", "--pid", "--fork", "--kill-child",
  "sh", "-ec", 'mount -t proc -o subset=pid proc /proc; test ! -e /proc/uptime; exec "$@"', "sh",
];

for (const name of ["bun", "deno"]) console.log(name, /[\d.]+/.exec((await run(name, ["--version"])).stdout)[0]);
const [project, cluster] = await Promise.all([Project.withClient(), startCluster()]);
await compileExamples(project, tool("typescript-7/bin/tsc"));
project.link("sinon");
after(async () => {
  await cluster.stop();
  project.remove();
});

async function output([command, ...args], file, env = {}) {
  const { stdout, stderr } = await project.run(command, [...args, file], { HOLDFAST_ENDPOINTS: cluster.endpoints[0], ...env });
  assert.equal(stderr, "");
  return stdout;
}

// Each bound follows from the order of events, so a busy machine cannot break it.
project.write("clock.mjs", `
  import assert from "node:assert/strict";
  import { setTimeout as sleep } from "node:timers/promises";
  import { Client } from "holdfast";

  const client = Client.fromEnv();
  const key = process.env.KEY;
  const start = performance.now();
  const minimum = await client.acquire(key + "/minimum", { atLeastMs: 600_000 });
  await assert.rejects(client.withLock(key + "/maximum", { atMostMs: 10_000 }, async ({ signal }) => {
    while (!signal.aborted) await sleep(5);
  }), /maximum hold/);
  const tookMs = performance.now() - start;
  assert.ok(tookMs >= 10_000, "a maximum hold of 10 s ended after " + tookMs + " ms");

  await minimum.release();
  const [{ remainingMs }] = (await client.holders(minimum.key)).holders;
  const totalMs = performance.now() - start + remainingMs;
  assert.ok(totalMs >= 599_990, "a minimum hold of 600 s lasts " + totalMs + " ms");
  console.log("done");`);

describe("minimum and maximum holds have their length", { concurrency: true }, () => {
  const hidden = Object.entries({ ...RUNTIMES, Node: [process.execPath] })
    .map(([name, command]) => [`${name} without /proc/uptime`, [...HIDE_UPTIME, ...command]]);
  for (const [name, command] of [...Object.entries(RUNTIMES), ...hidden]) {
    it(`on ${name}`, async () => assert.equal(await output(command, "clock.mjs", { KEY: name }), "done\n"));
  }
});

for (const [name, command] of Object.entries(RUNTIMES)) {
  describe(`on ${name}, the client`, { concurrency: true }, () => {
    it("keeps a lock through the leader's crash", async (t) => {
      const replicated = await startCluster({ replicated: true });
      t.after(() => replicated.stop());
      await project.keepsLockThroughCrash(t, replicated, command);
    });

    it("runs the manual's examples", async (t) => {
      const fresh = await startCluster();
      t.after(() => fresh.stop());
      await runExamples(project, fresh, command);
    });

    it("keeps the lock of a job that computes in short steps", async () => {
      project.write("busy.mjs", `
        import { Client } from "holdfast";
        await Client.fromEnv().withLock("busy", { leaseMs: 6000 }, async ({ signal }) => {
          for (const end = performance.now() + 10_000; performance.now() < end; await new Promise((resolve) => setTimeout(resolve))) {
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
            signal.throwIfAborted();
          }
        });
        console.log("done");`);
      assert.equal(await output(command, "busy.mjs"), "done\n");
    });

    for (const [when, code] of [["before", [MOCKS.Sinon, load]], ["after", [load, MOCKS.Sinon]]]) {
      it(`runs in real time with the mocks of Sinon from ${when} the import`, async () => {
        // Deno cannot require Sinon.
        const prelude = `
          import { createRequire } from "node:module";
          import sinonModule from "sinon";
          const require = createRequire(import.meta.url);`;
        project.write(`${when}.mjs`, prelude + program(cluster, ...code).replace('require("sinon")', "sinonModule"));
        assert.equal(await output(command, `${when}.mjs`), "done");
      });
    }
  });
}
