// Grants that no caller uses, against a scripted leader.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { describe, it } from "node:test";
import { Client, IndeterminateError } from "../dist/index.js";
import { eventually, runScript } from "./harness.mjs";

/** With a limit, every acquire is an `X`. No lease ends during a test. */
const OPTIONS = { limit: 3, waitMs: 60_000, leaseMs: 600_000, retry: true };
/** Longer than the 5 s of an ordinary release. */
const OUTAGE_MS = 7000;
/** For each request, the offset of its owner and the size of its header. */
const LAYOUTS = { H: [2, 10], P: [1, 9], C: [1, 9], X: [17, 27], F: [1, 17], R: [1, 17] };

/** Answers handshakes, queries and releases. `on` has the test's handlers, by op. */
class Leader {
  on = { X() {}, C() {} };
  acquires = [];
  /** The owner of each token that has not been released. */
  grants = new Map();
  #lastToken = 0n;
  #sockets = new Set();
  #downUntil = 0;

  static async start(t) {
    const leader = new Leader();
    const server = createServer((socket) => leader.serve(socket));
    await once(server.listen(0, "127.0.0.1"), "listening");
    leader.endpoints = [`127.0.0.1:${server.address().port}`];
    const client = new Client(leader.endpoints);
    t.after(async () => {
      await client.close();
      leader.hangUp();
      server.close();
    });
    return { leader, client };
  }

  /** Grants an acquire without a reply. */
  commit({ owner }) {
    this.grants.set(++this.#lastToken, owner);
    return this.#lastToken;
  }

  grant(request) {
    request.reply("G", this.commit(request), 0n);
  }

  grantAndHangUp(request) {
    this.commit(request);
    this.hangUp();
  }

  hangUp(downMs = 0) {
    this.#downUntil = performance.now() + downMs;
    this.#sockets.forEach((socket) => socket.destroy());
  }

  serve(socket) {
    this.#sockets.add(socket.on("error", () => undefined));
    if (performance.now() < this.#downUntil) socket.destroy();
    let input = Buffer.alloc(0);
    socket.on("data", (data) => {
      input = Buffer.concat([input, data]);
      while (input.length > 0 && !socket.destroyed) {
        const op = String.fromCharCode(input[0]);
        const [offset, size] = LAYOUTS[op];
        const end = input.indexOf("\n", size);
        if (end < 0) return;
        const owner = input.readBigUInt64BE(offset);
        const subject = input.readBigUInt64BE(size - 8); // the holder in F, and the token in R
        input = input.subarray(end + 1);
        const reply = (answer, ...fields) => socket.write(Buffer.concat([answer, owner, ...fields, "\n"].map(bytes)));
        this.handle(op, { owner, subject, reply });
      }
    });
  }

  handle(op, request) {
    const { subject, reply } = request;
    if (op === "X") this.acquires.push(request);
    if (this.on[op]) this.on[op](request);
    else if (op === "H") reply("I", 0n, 1n, [2], "prod");
    else if (op === "P") reply("P");
    else if (op === "R") reply(this.grants.delete(subject) ? "R" : "N");
    else reply("S", ...[...this.grants].find(([, owner]) => owner === subject) ?? [0n, 0n], 0n);
  }
}

function bytes(field) {
  return typeof field === "bigint" ? Buffer.from(field.toString(16).padStart(16, "0"), "hex") : Buffer.from(field);
}

/** Starts an acquire, and cancels it once the leader has it. It resolves when the call has failed. */
function cancelled(leader, client) {
  const controller = new AbortController();
  leader.on.X = () => controller.abort();
  return assert.rejects(client.acquire("k", { ...OPTIONS, signal: controller.signal }));
}

describe("close releases the grant of", () => {
  it("an earlier attempt that was granted together with the last", async (t) => {
    const { leader, client } = await Leader.start(t);
    leader.on.X = (request) => {
      if (leader.acquires.length === 1) return leader.hangUp();
      leader.commit(leader.acquires[0]);
      return leader.grant(request);
    };
    const lock = await client.acquire("k", OPTIONS);
    await client.close();
    assert.deepEqual([...leader.grants.keys()], [lock.token]);
  });

  it("an indeterminate acquire", async (t) => {
    const { leader, client } = await Leader.start(t);
    leader.on.X = (request) => leader.grantAndHangUp(request);
    await assert.rejects(client.acquire("k", { ...OPTIONS, retry: false }), IndeterminateError);
    await client.close();
    assert.equal(leader.grants.size, 0);
  });

  it("an acquire whose cancel is answered late", async (t) => {
    const { leader, client } = await Leader.start(t);
    await cancelled(leader, client);
    const closing = client.close();
    leader.grant(leader.acquires[0]);
    await closing;
    assert.equal(leader.grants.size, 0);
  });

  it("an acquire that becomes indeterminate during the close", async (t) => {
    const { leader, client } = await Leader.start(t);
    leader.on.X = () => client.close();
    leader.on.C = (request) => leader.grantAndHangUp(request);
    await assert.rejects(client.acquire("k", OPTIONS), IndeterminateError);
    await client.close();
    assert.deepEqual([leader.acquires.length, leader.grants.size], [1, 0]);
  });
});

describe("an unused grant", { concurrency: true }, () => {
  const causes = {
    "a cancel": (leader, client) => {
      leader.on.C = () => leader.grant(leader.acquires[0]);
      return cancelled(leader, client);
    },
    "a cancel that is answered late": async (leader, client) => {
      await cancelled(leader, client);
      leader.grant(leader.acquires[0]);
    },
    "a failure on another key": (leader, client) => {
      leader.on.X = (request) => (leader.acquires.length === 1 ? leader.grant(request) : request.reply("B"));
      return assert.rejects(client.acquireAll(["a", "b"], OPTIONS));
    },
  };
  for (const [name, cause] of Object.entries(causes)) {
    it(`is released after ${name} and a long outage`, async (t) => {
      const { leader, client } = await Leader.start(t);
      leader.on.R = () => {
        delete leader.on.R;
        leader.hangUp(OUTAGE_MS);
      };
      await cause(leader, client);
      await eventually(() => !leader.on.R && leader.grants.size === 0);
    });
  }

  it("counts as an earlier attempt if it came too late", async (t) => {
    const { leader, client } = await Leader.start(t);
    leader.on.R = ({ reply }) => reply("E", [1]);
    leader.on.X = (request) => {
      if (leader.acquires.length === 1) return setTimeout(() => leader.grant(request), 1000);
      delete leader.on.R;
      return request.reply("B");
    };
    await assert.rejects(client.acquire("k", { ...OPTIONS, leaseMs: 1000 }), IndeterminateError);
    await eventually(() => leader.grants.size === 0);
  });

  for (const end of ["", "await client.close()"]) {
    it(`does not hold up ${end ? "close" : "the exit"} during an outage`, async (t) => {
      const { leader } = await Leader.start(t);
      leader.on.X = (request) => (leader.acquires.length === 1 ? leader.grant(request) : request.reply("B"));
      leader.on.R = () => leader.hangUp(Infinity);
      await runScript(leader, `
        await assert.rejects(client.acquireAll(["a", "b"], ${JSON.stringify(OPTIONS)}), holdfast.IndeterminateError);
        ${end}`);
    });
  }
});
