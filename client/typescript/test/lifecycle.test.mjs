// Shutdown, campaigns and short waits. The conformance suite has what all clients share.

import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ClosedError } from "../dist/index.js";
import { eventually, manual, runScript, startCluster, tokens } from "./harness.mjs";
import { Leader } from "./leader.mjs";

const cluster = await startCluster();

describe("a client", { concurrency: true }, () => {
  after(() => cluster.stop());

  it("frees its key on SIGTERM as the manual shows", async (t) => {
    const [, example] = /## Shut down.*?```js\n(.*?)```/s.exec(manual);
    const { stdout } = await runScript(cluster, `
      async function schedule() {
        process.kill(process.pid, "SIGTERM");
        await new Promise((resolve) => shutdown.signal.addEventListener("abort", resolve));
        console.log("holders while stopping:", (await client.holders("scheduler")).holders.length);
      }
      ${example}`);
    assert.equal(stdout, "holders while stopping: 1\n");
    assert.deepEqual(await tokens(cluster.client(t), "scheduler"), []);
  });

  it("finishes unreferenced work after close as the manual shows", async () => {
    const [, example] = /Node does not count.*?```js\n(.*?)```/s.exec(manual);
    const { stdout } = await runScript(cluster, `
      async function exportInWorker() {
        await client.close();
        await new Promise((resolve) => setTimeout(resolve, 100).unref());
        console.log("exported");
      }
      await assert.rejects(async () => { ${example} }, holdfast.LockLostError);`);
    assert.equal(stdout, "exported\n");
  });

  it("warns while a campaign finds no leader", async (t) => {
    const { leader } = await Leader.start(t);
    leader.hangUp(Infinity);
    let warning;
    const client = cluster.client(t, { onWarning: (text) => (warning = text) }, leader.endpoints);
    const ended = assert.rejects(client.campaign("down", assert.fail), ClosedError);
    assert.match(await eventually(() => warning), /still campaigning for "down": .*127\.0\.0\.1/);
    await Promise.all([client.close(), ended]);
  });

  it("warns of lasting Busy in a campaign, but not of each", async (t) => {
    const { leader } = await Leader.start(t);
    let attempts = 0;
    const warnedAfter = [];
    leader.on.A = leader.on.X = (request) => {
      attempts++;
      request.reply("B");
    };
    const onWarning = (text) => /still campaigning: .*is full/.test(text) && warnedAfter.push(attempts);
    const client = cluster.client(t, { onWarning }, leader.endpoints);
    const ended = assert.rejects(client.campaign("busy", assert.fail), ClosedError);
    await eventually(() => attempts > warnedAfter[0] + 2);
    await Promise.all([client.close(), ended]);
    assert.equal(warnedAfter.length, 1);
    assert.ok(warnedAfter[0] > 1);
  });

  it("does not spend a short wait on the ping of an idle session", async (t) => {
    const { leader, client } = await Leader.start(t);
    await client.ping();
    await sleep(1100);
    leader.on.P = () => undefined;
    leader.on.X = (request) => leader.grant(request);
    assert.equal(await client.withLock("free", { waitMs: 100 }, ({ token }) => token), 1n);
  });
});
