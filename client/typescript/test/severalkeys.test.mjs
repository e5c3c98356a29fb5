// A call for several keys whose first key uses up the wait, against a scripted leader (rule several-keys).

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { TimeoutError, UnavailableError } from "../dist/index.js";
import { Leader } from "./leader.mjs";

/** With such a lease, every acquire is an `X`. */
const OPTIONS = { waitMs: 1500, leaseMs: 600_000 };

/** Grants the first acquire just after its wait has ended, and passes the later ones to `answer`. */
async function start(t, answer) {
  const { leader, client } = await Leader.start(t);
  leader.on.X = async (request) => {
    if (leader.acquires.length > 1) return answer(request, leader);
    await sleep(request.ms + 20);
    return leader.grant(request);
  };
  await client.ping();
  return { leader, client, laterWaits: () => leader.acquires.slice(1).map(({ ms }) => ms) };
}

describe("when the first key is granted as the wait ends", { concurrency: true }, () => {
  it("each free key gets one attempt", async (t) => {
    const { client, laterWaits } = await start(t, (request, leader) => leader.grant(request));
    assert.ok((await client.acquireAll(["a", "b", "c"], OPTIONS)).held);
    assert.deepEqual(laterWaits(), [0, 0]);
  });

  it("a taken key is a timeout, and the first is released", async (t) => {
    const { leader, client, laterWaits } = await start(t, ({ reply }) => reply("T"));
    await assert.rejects(client.acquireAll(["a", "b", "c"], OPTIONS), { name: TimeoutError.name, message: /"b".*1500 ms/ });
    assert.deepEqual(laterWaits(), [0]);
    assert.equal(leader.grants.size, 0);
  });

  it("a key whose turn comes in time, but whose request waits for a leader until after the wait, gets one", async (t) => {
    const { leader, client } = await Leader.start(t);
    leader.on.X = (request) => {
      if (leader.acquires.length !== 2) return leader.grant(request);
      request.reply("M");
      leader.on.H = async ({ reply }) => {
        await sleep(request.ms + 20);
        reply("I", 0n, 1n, [4], "prod");
        delete leader.on.H;
      };
      return undefined;
    };
    await client.ping();
    assert.ok((await client.acquireAll(["a", "b"], OPTIONS)).held);
    assert.equal(leader.acquires.at(-1).ms, 0);
  });
});

it("a first key that no leader takes within the wait gets no later attempt", async (t) => {
  const { leader, client } = await Leader.start(t);
  leader.on.X = (request) => leader.grant(request);
  leader.on.H = async ({ reply }) => {
    await sleep(320);
    reply("I", 0n, 1n, [4], "prod");
  };
  await assert.rejects(client.acquireAll(["a", "b"], { ...OPTIONS, waitMs: 300 }), UnavailableError);
  assert.deepEqual(leader.acquires, []);
});
