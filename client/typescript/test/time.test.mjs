import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";
import { at, now } from "../dist/time.js";

test("a reply counts before a deadline that passes in a pause after the poll", async (t) => {
  const server = createServer();
  await once(server.listen(0, "127.0.0.1"), "listening");
  const ours = connect(server.address().port, "127.0.0.1");
  const [[theirs]] = await Promise.all([once(server, "connection"), once(ours, "connect")]);
  t.after(() => {
    ours.destroy();
    theirs.destroy();
    server.close();
  });
  let read = false;
  let arrivedAt = Infinity;
  ours.on("data", () => {
    read = true;
  });

  // The pause begins in the turn of the event loop that ends the first of the timer's steps of one second.
  const deadline = now() + 1300;
  setTimeout(() => setImmediate(() => {
    theirs.write("reply");
    arrivedAt = now();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
  }), 1000);
  const missed = await new Promise((resolve) => at(deadline, () => resolve(arrivedAt < deadline && !read)));
  assert.equal(missed, false);
});
