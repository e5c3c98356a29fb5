// The rule old-node: the handshake refuses a node that lacks a request of this client.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "../dist/index.js";
import { Leader } from "./leader.mjs";

const LONG = { leaseMs: 600_000, autoRenew: false };

for (const revision of [2, 3]) {
  test(`a node of revision ${revision} gets no lock request`, async (t) => {
    const { leader, client } = await Leader.start(t);
    leader.revision = revision;
    leader.on.X = (request) => leader.grant(request);

    const message = /the node is too old for this client; upgrade it to release 0\.20 or later/;
    await assert.rejects(client.acquire("k", LONG), { name: "UnsupportedError", message });
    assert.deepEqual(leader.acquires, []);
  });
}

for (const revision of [4, 5]) {
  test(`an old node does not keep the client from a leader of revision ${revision}`, async (t) => {
    const [{ leader: old }, { leader }] = await Promise.all([Leader.start(t), Leader.start(t)]);
    old.revision = 3;
    leader.revision = revision;
    leader.on.X = (request) => leader.grant(request);

    await using client = new Client([...old.endpoints, ...leader.endpoints]);
    await client.acquire("k", LONG);
    assert.deepEqual([old.acquires.length, leader.acquires.length], [0, 1]);
  });
}
