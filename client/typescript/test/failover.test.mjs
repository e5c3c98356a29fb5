import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test } from "node:test";
import { IndeterminateError, LockLostError, UnavailableError } from "../dist/index.js";
import { startCluster, tokens, waiters } from "./harness.mjs";

const cluster = await startCluster();
after(() => cluster.stop());

for (const [failure, recover] of [["KILL", cluster.restart], ["STOP", (node) => cluster.signal(node, "CONT")]]) {
  test(`a holder, a waiter and a watch outlast SIG${failure} of the leader`, async (t) => {
    const client = cluster.client(t);
    const lock = await client.acquire(failure, { leaseMs: 30_000 });
    const watch = client.watch(failure);
    await watch.next();
    const changed = watch.next();
    const waiting = client.acquire(failure, { waitMs: 60_000 });
    const single = assert.rejects(client.acquire(failure, { retry: false }), IndeterminateError);
    await waiters(client, failure, 2);

    const leader = await cluster.leader();
    await cluster.signal(leader, failure);
    t.after(() => recover(leader));
    await single;
    await lock.renew();
    await waiters(client, failure, 1);
    await lock.release();
    assert.deepEqual([(await waiting).token], await tokens(client, failure));
    assert.ok((await changed).value.holders.every((holder) => holder.token !== lock.token));
  });
}

test("without a cluster, a lock is lost and an acquire is unavailable", async (t) => {
  const client = cluster.client(t);
  const lock = await client.acquire("outage", { leaseMs: 3000 });
  const lost = once(lock.signal, "abort");
  await Promise.all(["n1", "n2", "n3"].map((node) => cluster.signal(node, "KILL")));
  await lost;
  assert.ok(lock.signal.reason instanceof LockLostError);
  await assert.rejects(client.acquire("outage", { waitMs: 500 }), (error) => {
    return error instanceof UnavailableError && cluster.endpoints.every((endpoint) => error.message.includes(endpoint));
  });
});
