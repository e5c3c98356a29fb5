// The manual's node-cron worker, as it is printed, on two machines through deploys. Only the time of day is simulated.

import assert from "node:assert/strict";
import { mkdtempSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { binary, eventually, run, startCluster, waiters } from "../harness.mjs";
import { Project, recipe } from "../project.mjs";

const KEY = "billing/invoices";

const project = await Project.withClient();
after(() => project.remove());
project.link("node-cron");

// The job lasts until the test creates the file "finish", and obeys its signal as a real one would.
project.write("invoices.mjs", `
  import { existsSync } from "node:fs";
  import { setTimeout as sleep } from "node:timers/promises";
  export async function sendInvoices(signal) {
    console.log("started");
    while (!existsSync(process.env.SITE + "/finish")) await sleep(20, undefined, { signal });
    console.log("completed");
  }`);

// Date stands at the time in the file "now". One second before a tick, node-cron looks at it every second.
project.write("clock.mjs", `
  import { readFileSync } from "node:fs";
  const { parse } = Date;
  const now = () => parse("2027-01-31T" + readFileSync(process.env.SITE + "/now", "utf8") + "Z");
  globalThis.Date = class extends Date {
    static now = now;
    constructor(...args) {
      super(...args.length > 0 ? args : [now()]);
    }
  };`);

// This listener follows that of the recipe, so its line shows that the recipe has handled the signal.
const REPORT = `
  for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => console.log("signaled"));
  console.log("ready");`;
project.write("plain.mjs", recipe("// worker.mjs") + REPORT);

// The reference's variant, in a program that something else keeps alive.
const withoutLastLine = recipe("// worker.mjs").replace(/.*\n$/, "");
project.write("pooled.mjs", `${withoutLastLine}${recipe("task.isExecuting()")}setInterval(() => undefined, 1000);${REPORT}`);

/** A cluster, and all the workers that a test has started. */
class Site {
  #dir = mkdtempSync(join(project.dir, "site-"));
  #workers = [];

  constructor(t, cluster, program) {
    this.t = t;
    this.cluster = cluster;
    this.program = program;
    this.client = cluster.client(t);
  }

  /** Starts two workers, and returns when the first tick runs on one of them while the other waits. */
  static async duringRun(t, program) {
    const cluster = await startCluster();
    const site = new Site(t, cluster, program);
    t.after(() => cluster.stop());
    site.setTime("11:59:59");
    const workers = await Promise.all([site.start(), site.start()]);

    site.setTime("12:00:00");
    await waiters(site.client, KEY, 1);
    const holder = await eventually(() => workers.find((worker) => worker.output().includes("started")));
    site.setTime("12:59:59"); // a new worker has missed this tick, and waits for the next
    return { site, holder, waiter: workers.find((worker) => worker !== holder) };
  }

  setTime(time) {
    writeFileSync(join(this.#dir, "next"), time);
    renameSync(join(this.#dir, "next"), join(this.#dir, "now"));
  }

  async start() {
    const env = { SITE: this.#dir, HOLDFAST_ENDPOINTS: this.cluster.endpoints[0] };
    const worker = project.start(this.t, [process.execPath, "--import=./clock.mjs", this.program], env);
    this.#workers.push(worker);
    await worker.prints(/ready/);
    return worker;
  }

  finishRuns() {
    writeFileSync(join(this.#dir, "finish"), "");
  }

  assertRuns(expected) {
    const output = this.#workers.map((worker) => worker.output()).join("");
    const count = (line) => output.split("\n").filter((each) => each === line).length;
    assert.deepEqual({ started: count("started"), completed: count("completed") }, expected, output);
  }

  /** Checks that the first tick was recorded, and that the new workers complete the next one once. */
  async assertNextTick(workers, startedBefore = 1) {
    this.assertRuns({ started: startedBefore, completed: 1 });

    // The cluster keeps real time, so the end of the marker stands for the hour.
    const admin = this.cluster.address("n1", "admin");
    assert.equal((await this.client.holders(`${KEY}.holdfast-once`)).holders.length, 1);
    await run(binary, ["break", `${KEY}.holdfast-once`, "--admin-endpoints", admin], { env: project.env });

    this.setTime("13:00:00");
    await Promise.all(workers.map((worker) => worker.prints(/sent the invoices|skipped/)));
    this.assertRuns({ started: startedBefore + 1, completed: 2 });
  }
}

async function signal(worker, name = "SIGTERM") {
  worker.child.kill(name);
  await worker.prints(/signaled/);
}

async function assertExit(...workers) {
  for (const worker of workers) assert.equal(await worker.exited, 0, worker.output());
}

for (const program of ["plain.mjs", "pooled.mjs"]) {
  describe(`each tick of ${program} completes once`, { concurrency: true, timeout: 300_000 }, () => {
    it("through a rolling restart during a run", async (t) => {
      const { site, holder, waiter } = await Site.duringRun(t, program);
      const successors = [];
      for (const worker of [waiter, holder]) {
        await signal(worker);
        successors.push(await site.start());
      }

      site.finishRuns();
      await assertExit(holder, waiter);
      await site.assertNextTick(successors);
    });

    for (const name of ["SIGTERM", "SIGINT"]) {
      it(`through a restart of all with ${name}`, async (t) => {
        const { site, holder, waiter } = await Site.duringRun(t, program);
        await Promise.all([signal(holder, name), signal(waiter, name)]);
        const successors = await Promise.all([site.start(), site.start()]);

        site.finishRuns();
        await assertExit(holder, waiter);
        await site.assertNextTick(successors);
      });

      // A wrapper may pass on a signal that its whole process group has got. The test's own listener is gone by then.
      it(`through a second ${name}`, async (t) => {
        const { site, holder, waiter } = await Site.duringRun(t, program);
        await Promise.all([signal(holder, name), signal(waiter, name)]);
        for (const { child } of [holder, waiter]) child.kill(name);

        site.finishRuns();
        await assertExit(holder, waiter);
        site.assertRuns({ started: 1, completed: 1 });
      });
    }

    it("through a deploy after a success", async (t) => {
      const { site, holder, waiter } = await Site.duringRun(t, program);
      site.finishRuns();
      await Promise.all([holder.prints(/sent the invoices/), waiter.prints(/skipped/)]);

      await Promise.all([signal(holder), signal(waiter)]);
      await assertExit(holder, waiter);
      await site.assertNextTick(await Promise.all([site.start(), site.start()]));
    });

    // A shutdown that cancels only a waiting call passes the other tests, but loses this run.
    it("if the holder dies while it finishes", async (t) => {
      const { site, holder, waiter } = await Site.duringRun(t, program);
      await Promise.all([signal(holder), signal(waiter)]);
      const successors = await Promise.all([site.start(), site.start()]);
      holder.child.kill("SIGKILL");

      await waiter.prints(/started/);
      site.finishRuns();
      await assertExit(waiter);
      await site.assertNextTick(successors, 2);
    });
  });
}
