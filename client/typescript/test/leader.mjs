// A scripted leader.

import { once } from "node:events";
import { createServer } from "node:net";
import { Client } from "../dist/index.js";
import { PROBE_OWNER } from "../dist/wire.js";

/** For each request, the offset of its owner and the size of its header. */
const LAYOUTS = {
  H: [2, 10], U: [1, 9], P: [1, 9], C: [1, 9], A: [3, 11], X: [17, 27], F: [1, 17], R: [1, 17], L: [5, 21],
  D: [5, 21], J: [5, 25], Y: [17, 27], Z: [5, 37],
};

/** Answers handshakes, queries and releases. `on` has the test's handlers, by op. */
export class Leader {
  on = { X() {}, C() {} };
  acquires = [];
  /** What the welcome of the next session says. */
  revision = 4;
  /** If set, a ping is answered with a view and this list of voters, in one write. */
  members;
  /** The owner of each token that has not been released. */
  grants = new Map();
  #lastToken = 0n;
  #sockets = new Set();
  #downUntil = 0;

  static async start(t, options) {
    const leader = new Leader();
    const server = createServer((socket) => leader.serve(socket));
    await once(server.listen(0, "127.0.0.1"), "listening");
    leader.endpoints = [`127.0.0.1:${server.address().port}`];
    const client = new Client(leader.endpoints, options);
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
        const subject = input.readBigUInt64BE(size - 8); // the holder in F, and the token in R and L
        const ms = input.readUInt32BE(1); // the lease in L, and the wait in X; in A, its first byte is the wait in seconds
        const frame = input.subarray(0, end);
        input = input.subarray(end + 1);
        const reply = (answer, ...fields) => {
          const header = answer === "E" ? [...fields, owner] : [owner, ...fields];
          socket.write(Buffer.concat([answer, ...header, "\n"].map(bytes)));
        };
        const lead = (members) => {
          const view = (to, text) => ["V", to, 1n, 1n, [0, 0, 0, 0, 2, 1], text, "\n"];
          socket.write(Buffer.concat([...view(owner, ""), ...view("members\0", members.join(" "))].map(bytes)));
        };
        this.handle(op, { owner, subject, ms, frame, reply, lead });
      }
    });
  }

  handle(op, request) {
    const { owner, subject, reply } = request;
    if (op === "X") this.acquires.push(request);
    if (this.on[op]) this.on[op](request);
    else if (op === "H") reply("I", 0n, 1n, [this.revision], "prod");
    else if (op === "P" && this.members) request.lead(this.members);
    else if (op === "P" && owner >> 16n === PROBE_OWNER >> 16n) reply("L", 1n, 1n);
    else if (op === "P") reply("P");
    else if (op === "R") reply(this.grants.delete(subject) ? "R" : "N");
    else reply("S", ...[...this.grants].find(([, holder]) => holder === subject) ?? [0n, 0n], 0n);
  }
}

function bytes(field) {
  return typeof field === "bigint" ? Buffer.from(field.toString(16).padStart(16, "0"), "hex") : Buffer.from(field);
}
