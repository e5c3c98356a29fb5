// The rule last-known-addresses, against a scripted leader and scripted lookups.

import assert from "node:assert/strict";
import dns from "node:dns/promises";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../dist/index.js";
import { eventually } from "./harness.mjs";
import { Leader } from "./leader.mjs";

const failWith = (code) => () => Promise.reject(Object.assign(new Error(`getaddrinfo ${code}`), { code }));
const found = async () => [{ address: "127.0.0.1" }];
const nxdomain = failWith("ENOTFOUND");
const servfail = failWith("EAI_AGAIN");
const silence = () => new Promise(() => undefined);
const slowNxdomain = () => sleep(400).then(nxdomain);

const records = new Map();
dns.lookup = (name) => records.get(name).answer();

/** Connects a client by a name of its own, whose lookups call `record.answer`. */
async function start(t) {
  const { leader } = await Leader.start(t);
  const name = `${records.size}.test`;
  const record = { answer: found };
  records.set(name, record);

  // The cluster ID that the leader presents, and what it has received under any but the first.
  const cluster = { id: 1n, hellos: 0, secrets: 0 };
  leader.members = [];
  leader.on.H = ({ reply }) => {
    if (cluster.id !== 1n) cluster.hellos++;
    reply("I", 0n, cluster.id, [4], "prod");
  };
  leader.on.U = ({ reply }) => {
    if (cluster.id !== 1n) cluster.secrets++;
    reply("U");
  };

  const client = new Client(leader.endpoints[0].replace("127.0.0.1", name), { secret: "s", onWarning() {} });
  t.after(() => client.close());
  await client.ping();
  return { leader, client, record, cluster };
}

const acceptedId = (client) => BigInt(`0x${client.cluster.id}`);

describe("last known addresses", { concurrency: true }, () => {
  for (const [name, answer] of Object.entries({ servfail, silence })) {
    it(`remain endpoints after ${name}`, async (t) => {
      const { leader, client, record, cluster } = await start(t);
      record.answer = answer;
      cluster.id = 2n;
      leader.hangUp();
      await client.ping();
      assert.equal(acceptedId(client), 2n);
    });
  }

  const sequences = {
    "NXDOMAIN": [nxdomain, nxdomain],
    "a slow NXDOMAIN": [slowNxdomain, slowNxdomain],
    "NXDOMAIN and SERVFAIL": [nxdomain, servfail],
    "NXDOMAIN and silence": [nxdomain, silence],
  };
  for (const [name, [first, later]] of Object.entries(sequences)) {
    it(`lead only to the accepted cluster after ${name}`, async (t) => {
      const { leader, client, record, cluster } = await start(t);
      record.answer = () => first().finally(() => (record.answer = later));
      leader.hangUp();
      await client.ping();
      await eventually(() => record.answer === later);

      cluster.id = 2n;
      leader.hangUp();
      await eventually(async () => {
        await client.ping({ signal: AbortSignal.timeout(500) }).catch(() => undefined);
        return cluster.hellos >= 2 || cluster.secrets > 0;
      });
      assert.deepEqual([acceptedId(client), cluster.secrets], [1n, 0]);
      await assert.rejects(client.acquire("k", { waitMs: 500 }), { name: "UnavailableError" });

      cluster.id = 1n;
      await client.ping();
    });
  }
});

describe("former addresses", { concurrency: true }, () => {
  it("are left when the name returns and leads to another cluster", async (t) => {
    const { leader, client, record, cluster } = await start(t);
    record.answer = nxdomain;
    leader.hangUp();
    await client.ping();

    // The session at the former address stays open.
    cluster.id = 2n;
    record.answer = found;
    await eventually(async () => {
      await client.ping();
      return acceptedId(client) === 2n;
    });
  });

  it("do not tie the client to an unlisted leader that they have named", async (t) => {
    const { leader, client, record, cluster } = await start(t);
    const { leader: unlisted } = await Leader.start(t);
    unlisted.on.U = leader.on.U;
    leader.on.P = ({ reply }) => reply("M", unlisted.endpoints[0]);
    record.answer = nxdomain;
    leader.hangUp();
    await client.ping();

    delete leader.on.P;
    cluster.id = 2n;
    record.answer = found;
    await eventually(async () => {
      await client.ping();
      return acceptedId(client) === 2n || cluster.hellos > 2;
    });
    await client.ping();
    assert.equal(acceptedId(client), 2n);
  });
});
