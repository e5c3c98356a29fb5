// The package, installed outside the checkout as its manual says, and the manual's recipes.

import assert from "node:assert/strict";
import { cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import * as holdfast from "../dist/index.js";
import { startApp } from "./express.mjs";
import { eventually, startCluster, tokens, tool, waiters } from "./harness.mjs";
import { inlineCode, Project, recipe } from "./project.mjs";
import { compileExamples, runExamples } from "./types.mjs";

const [project, cluster] = await Promise.all([Project.withClient(), startCluster()]);
const installed = readdirSync(join(project.dir, "node_modules")).filter((name) => !name.startsWith("."));
project.link("express");
project.link("node-cron");
const env = { HOLDFAST_ENDPOINTS: cluster.endpoints[0] };
after(async () => {
  await cluster.stop();
  project.remove();
});

async function node(file, code) {
  project.write(file, code);
  const { stdout, stderr } = await project.run(process.execPath, [file], env);
  assert.equal(stderr, "");
  return stdout;
}

/** Resolves to what `holdfast jobs` says about the key. */
async function listedJob(key) {
  const admin = { HOLDFAST_ADMIN_ENDPOINTS: cluster.address("n1", "admin") };
  const { stdout } = await project.run("holdfast", ["jobs", key, "--output", "json"], admin);
  return JSON.parse(stdout).jobs[0];
}

describe("the package", { concurrency: true }, () => {
  it("has no dependencies", () => assert.deepEqual(installed, ["holdfast"]));

  it("has its pages", () => {
    const pages = readdirSync(join(project.dir, "node_modules/holdfast")).filter((name) => name.endsWith(".md"));
    assert.deepEqual(pages, ["README.md", "reference.md"]);
  });

  it("can be unpacked and installed as a folder", async (t) => {
    const other = new Project();
    t.after(() => other.remove());
    // For a link, npm would fetch the folder's development dependencies. It runs the prepare script for a copy too.
    const install = 'tar -xf "$FROM"/holdfast-*.tgz; npm install --offline --install-links ./package';
    await other.run("sh", ["-ec", install], { FROM: project.dir, npm_config_cache: join(other.dir, "empty-cache") });
    await other.run(process.execPath, ["--eval", 'require("holdfast")']);
  });

  it("can be approved under strict-allow-scripts as the manual says", async (t) => {
    const other = new Project();
    t.after(() => other.remove());
    const script = `cp "$FROM"/holdfast-*.tgz .; ${inlineCode("npm install --ignore-scripts")}; npm install ./holdfast-*.tgz`;
    await other.run("sh", ["-ec", script], { FROM: project.dir, npm_config_offline: "true", npm_config_strict_allow_scripts: "true" });
    await other.run(process.execPath, ["--eval", 'require("holdfast")']);
  });

  it("keeps a lock through the leader's crash", async (t) => {
    const replicated = await startCluster({ replicated: true });
    t.after(() => replicated.stop());
    await project.keepsLockThroughCrash(t, replicated, [process.execPath]);
  });

  it("gives require and import the same classes", async () => {
    const output = await node("both.cjs", `
      const required = require("holdfast");
      import("holdfast").then(async (imported) => {
        console.log(Object.keys(required).filter((name) => imported[name] === required[name]).sort().join());
        console.log(await new required.Client("${cluster.endpoints}").withLock("cjs", {}, (lock) => typeof lock.token));
      });`);
    const names = Object.keys(holdfast).filter((name) => /^[A-Z]/.test(name));
    assert.equal(output, `${names}\nbigint\n`);
  });

  it("recognizes the errors of another copy, and keeps subclasses distinct", async () => {
    cpSync(join(project.dir, "node_modules/holdfast"), join(project.dir, "copy"), { recursive: true });
    const copy = await import(join(project.dir, "copy/dist/index.mjs"));
    const names = Object.keys(holdfast).filter((name) => name.endsWith("Error"));
    for (const thrown of names) {
      for (const caught of names) {
        const expected = thrown === caught || Object.prototype.isPrototypeOf.call(holdfast[caught], holdfast[thrown]);
        for (const from of [holdfast, copy]) assert.equal(new from[thrown]("") instanceof holdfast[caught], expected, `${thrown} as ${caught}`);
      }
    }

    const Mine = class TimeoutError extends holdfast.TimeoutError {};
    const Theirs = class TimeoutError extends copy.TimeoutError {};
    assert.ok(new Mine("") instanceof Mine && new Mine("") instanceof copy.TimeoutError);
    for (const error of [new holdfast.TimeoutError(""), new copy.TimeoutError(""), new Theirs("")]) assert.ok(!(error instanceof Mine));
    const lookalikes = [null, undefined, "timeout", Object.create(null), holdfast.TimeoutError.prototype, new DOMException("", "TimeoutError"),
      Object.assign(new Error(), { name: "TimeoutError", code: "timeout" })];
    for (const value of lookalikes) assert.ok(!(value instanceof holdfast.TimeoutError));
  });

  it("compiles and runs the manual's examples", async () => {
    await compileExamples(project, tool("typescript-7/bin/tsc"));
    await runExamples(project, cluster, [process.execPath]);
  });
});

const CLIENT = 'import { Client } from "holdfast";\nexport const client = Client.fromEnv();\n';

describe("the manual's first program", () => {
  it("prints what the manual shows", async () => {
    const shown = recipe("$ node report.ts").replace(/.*\n/, "");
    const output = await node("first/report.ts", recipe("billing/nightly-report"));
    assert.equal(output.replace(/\d+/, "TOKEN"), shown.replace(/\d+/, "TOKEN"));
  });
});

describe("the manual's recipe", () => {
  it("to skip a job skips it on a later machine", async () => {
    const job = recipe("skips it").replaceAll("hourly-job", "twice");
    assert.equal(await node("first.mjs", CLIENT + job), "this machine runs the job\n");
    const withoutWait = job.replace("atLeastMs:", "waitMs: 0, atLeastMs:");
    assert.equal(await node("later.mjs", CLIENT + withoutWait), "this machine skips it\n");
    assert.equal((await listedJob("twice")).last_run.result, "succeeded");
  });

  it("to skip a job reports the timeout of an inner lock", async () => {
    const job = recipe("skips it").replaceAll("hourly-job", "outer")
      .replace(/console.log\(.* runs the job.*/, 'await client.acquire("inner"); await client.acquire("inner", { waitMs: 0 });');
    await assert.rejects(node("skip.mjs", CLIENT + job), /TimeoutError: acquire "inner"/);
  });

  const endings = [
    ["polls its signal", "sleep(10)", 0],
    ["passes its signal to timers/promises", "sleep(600_000, undefined, { signal })", 0],
    ["throws the signal's reason", 'once(signal, "abort").then(() => signal.throwIfAborted())', 0],
    ["fails while it stops", 'once(signal, "abort").then(() => Promise.reject(new Error("disk full")))', 1],
  ];
  function campaign(t, work) {
    project.write("campaign.mjs", `${CLIENT}
      import { once } from "node:events";
      import { setTimeout as sleep } from "node:timers/promises";
      const schedule = (signal) => console.log("leading") ?? ${work};
      ${recipe('"scheduler"')}`);
    return project.start(t, [process.execPath, "campaign.mjs"], env);
  }

  for (const [name, work, code] of endings) {
    it(`for SIGTERM exits with ${code} if the work ${name}`, async (t) => {
      const leader = campaign(t, work);
      await leader.prints(/leading/);
      leader.child.kill();
      assert.equal(await leader.exited, code, leader.output());
      assert.deepEqual(await tokens(cluster.client(t), "scheduler"), []);
    });
  }

  it("for SIGINT, which PM2 sends, frees the key too", async (t) => {
    const leader = campaign(t, "sleep(10)");
    await leader.prints(/leading/);
    leader.child.kill("SIGINT");
    assert.equal(await leader.exited, 0, leader.output());
    assert.deepEqual(await tokens(cluster.client(t), "scheduler"), []);
  });

  it("for SIGTERM stops a candidate, and hides no earlier failure", async (t) => {
    const client = cluster.client(t);
    await client.withLock("scheduler", async () => {
      const candidate = campaign(t, "undefined");
      await waiters(client, "scheduler", 1);
      candidate.child.kill();
      assert.equal(await candidate.exited, 0, candidate.output());
    });
    assert.equal(await campaign(t, 'Promise.reject(new Error("disk full"))').exited, 1);
  });

  it("for node:test leaves the shell's cluster alone", async (t) => {
    for (const file of ["throwaway.mjs", "report.test.mjs"]) project.copy(file);
    project.write("app.mjs", CLIENT);
    await project.sparesCluster(t, cluster, [process.execPath, "--test", "report.test.mjs"], /pass 1\n.* fail 0\n/);
  });
});

describe("the manual's node-cron worker", () => {
  /** Starts three that tick each second. Each tick has a key of its own, so a worker that stalls cannot blur two ticks. */
  function startWorkers(t, name, sendInvoices) {
    project.write("invoices.mjs", `
      import { writeFileSync } from "node:fs";
      export const sendInvoices = ${sendInvoices};`);
    project.write("worker.mjs", recipe("// worker.mjs")
      .replace('"0 * * * *", async ()', '"* * * * * *", async ({ date })')
      .replace('"billing/invoices"', `"${name}/" + date.getTime()`)
      .replace("sendInvoices(signal)", "sendInvoices(signal, date.getTime())")
      .replace("console.log(", "console.log(String(date.getTime()), "));
    const workers = [1, 2, 3].map(() => project.start(t, [process.execPath, "worker.mjs"], env));
    const output = () => workers.map((worker) => worker.output()).join("");
    /** Returns the first word of each line about a tick, in alphabetical order. */
    const events = (tick) => [...output().matchAll(new RegExp(`^${tick} (\\w+)`, "gm"))].map((match) => match[1]).sort();
    const ticks = () => [...new Set(output().match(/^\d{13}/gm))];
    return { workers, output, events, ticks };
  }

  async function stop(workers) {
    for (const { child } of workers) child.kill();
    assert.deepEqual(await Promise.all(workers.map(({ exited }) => exited)), [0, 0, 0]);
  }

  it("completes each tick once, takes over a failed run, and is listed", async (t) => {
    const { workers, output, events, ticks } = startWorkers(t, "invoices", `(signal, tick) => {
      try {
        writeFileSync("tick" + tick, "", { flag: "wx" });
      } catch {
        return console.log(tick + " completed");
      }
      console.log(tick + " failed");
      throw new Error("the first run of each tick fails");
    }`);
    const seenByAll = () => ticks().filter((tick) => events(tick).filter((event) => event !== "completed").length === 3);
    await eventually(() => seenByAll().length >= 2);
    await stop(workers);

    for (const tick of seenByAll().slice(0, 2)) {
      assert.deepEqual(events(tick), ["completed", "failed", "sent", "skipped"], output());
      const { scheduled, last_run: lastRun } = await listedJob(`invoices/${tick}`);
      assert.deepEqual([scheduled, lastRun.result], [true, "succeeded"]);
    }
    assert.match(output(), /the first run of each tick fails/);
  });
});

describe("the manual's Express handler", () => {
  it("answers a conflict, but not for the timeout of an inner lock", async (t) => {
    const { pay } = await startApp(t, project, cluster, 0);
    assert.equal((await (await pay(7)).json()).id, "7");
    await cluster.client(t).withLock("order/7", async () => assert.equal((await pay(7)).status, 409));
    assert.equal((await pay("inner")).status, 500);
  });

  for (const signal of ["SIGTERM", "SIGINT"]) {
    it(`leaves the queue with its caller, and finishes a payment through a disconnect and ${signal}`, async (t) => {
      const app = await startApp(t, project, cluster, 3_600_000);
      const client = cluster.client(t);
      const callers = new AbortController();
      const paying = assert.rejects(app.pay("slow", callers.signal));
      await app.prints(/start slow/);
      const waiting = assert.rejects(app.pay("slow", callers.signal));
      await waiters(client, "order/slow", 1);
      callers.abort();
      await Promise.all([paying, waiting, waiters(client, "order/slow", 0), app.prints(/left\nleft/)]);

      app.child.kill(signal);
      await app.prints(/stopping/);
      assert.equal((await tokens(client, "order/slow")).length, 1);
      app.child.stdin.end();
      assert.equal(await app.exited, 0);
      assert.match(app.output(), /^port \d+\nstart slow\nleft\nleft\nstopping\nend slow\n$/);
      assert.deepEqual(await tokens(client, "order/slow"), []);
    });
  }
});
