// The manual's Express handler under load and faults, and its way to fail soon in an outage.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, it } from "node:test";
import { IndeterminateError, TimeoutError } from "../../dist/index.js";
import { startApp } from "../express.mjs";
import { binary, manual, startCluster, tokens, waiters } from "../harness.mjs";
import { Project, recipe } from "../project.mjs";
import { nightlyModules } from "./tools.mjs";

const project = await Project.withClient();
project.link("express");
project.link("supertest", nightlyModules);
after(() => project.remove());

async function start(t, options) {
  const cluster = await startCluster(options);
  t.after(() => cluster.stop());
  return cluster;
}

/** Checks that the application has made this many payments, one after the other, and has left no key held. */
async function assertPaid(t, cluster, app, id, count) {
  app.child.kill();
  assert.equal(await app.exited, 0);
  assert.deepEqual(app.output().match(/^(start|end) .*/gm) ?? [], Array(count).fill([`start ${id}`, `end ${id}`]).flat());
  assert.deepEqual(await tokens(cluster.client(t), `order/${id}`), []);
}

it("Express serves many callers one at a time", async (t) => {
  const cluster = await start(t);
  const app = await startApp(t, project, cluster, 200_000);
  const replies = await Promise.all(Array.from({ length: 200 }, async () => (await app.pay(7)).json()));
  assert.equal(new Set(replies.map(({ token }) => token)).size, 200);
  await assertPaid(t, cluster, app, 7, 200);
});

it("Express finishes a payment and keeps its waiters through a frozen leader", async (t) => {
  const cluster = await start(t, { replicated: true });
  const app = await startApp(t, project, cluster, 200_000);
  const client = cluster.client(t);
  const replies = Array.from({ length: 5 }, () => app.pay("slow"));
  await waiters(client, "order/slow", 4);

  const leader = await cluster.leader();
  cluster.signal(leader, "STOP");
  await cluster.leader(leader).finally(() => cluster.signal(leader, "CONT"));
  await waiters(client, "order/slow", 4);
  app.child.stdin.end();
  for (const reply of replies) assert.equal((await reply).status, 200);
  await assertPaid(t, cluster, app, "slow", 5);
});

it("Express reports a pause of grants as a failure, not as a conflict", async (t) => {
  const cluster = await start(t);
  execFileSync(binary, ["pause", "1h", "--admin-endpoints", cluster.address("n1", "admin")]);
  const app = await startApp(t, project, cluster);
  assert.equal((await app.pay(7)).status, 500);
  await assertPaid(t, cluster, app, 7, 0);
});

it("Express works under SuperTest with the manual's fixture", async (t) => {
  project.copy("throwaway.mjs");
  project.write("app.mjs", `${recipe("express()").replace(/const server.*/s, "")}\nconst charge = (id) => ({ id });\nexport { app };`);
  project.write("app.test.mjs", `
    import "./throwaway.mjs";
    import { test } from "node:test";
    import request from "supertest";
    const { app } = await import("./app.mjs");
    for (const name of ["first", "second"]) test(name, () => request(app).post("/orders/7/pay").expect(200, { id: "7" }));`);
  await project.sparesCluster(t, await start(t), [process.execPath, "--test", "app.test.mjs"], /pass 2\n.* fail 0\n/);
});

it("a signal ends an immediate attempt before its deadline, and not as a conflict", async (t) => {
  const cluster = await start(t, { replicated: true });
  const client = cluster.client(t);
  const options = new Function(`return ${/`(\{ waitMs: 0, signal.*?)`/.exec(manual)[1]}`);
  await client.ping();
  for (const failure of ["STOP", "KILL"]) {
    for (const node of ["n1", "n2", "n3"]) cluster.signal(node, failure);
    const given = options();
    const error = await client.acquire("soon", given).catch((thrown) => thrown);
    assert.ok(!(error instanceof TimeoutError));
    // An attempt that was written just as its session ended is indeterminate for that reason.
    const cancelled = (error instanceof IndeterminateError ? error.cause : error) === given.signal.reason;
    assert.ok(cancelled || failure === "KILL" && error instanceof IndeterminateError, error);
  }
});
