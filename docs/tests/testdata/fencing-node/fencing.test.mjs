// The example of fencing.md for Node.js. TestFencingADatabase runs this file, and passes the example in NODE_EXAMPLE.
// A holder is paused by running its successor in the middle of its work.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import pg from "pg";

const pool = new pg.Pool({ host: process.env.DIR, user: "postgres" });
after(() => pool.end());
await pool.query("CREATE TABLE node_writes (key text, token bigint)"); // the example gets a pool that is in use
const fenced = new Function("pool", `${process.env.NODE_EXAMPLE}; return fenced;`)(pool);

/** A number cannot tell this token from the next. */
const FIRST = 2n ** 60n;

/** Writes the token under the fence, after a pause. */
function write(key, token, pause = () => undefined) {
  return fenced(key, token, 1, async (db) => {
    await pause();
    await db.query("INSERT INTO node_writes VALUES ($1, $2)", [key, token]);
  });
}

async function writers(key) {
  const { rows } = await pool.query("SELECT token FROM node_writes WHERE key = $1", [key]);
  return rows.map(({ token }) => BigInt(token));
}

test("a paused holder gets an error, and its process lives on", async () => {
  await assert.rejects(write("node/paused", FIRST, () => write("node/paused", FIRST + 1n)));
  assert.deepEqual(await writers("node/paused"), [FIRST + 1n]);
});

test("a stale holder is refused", async () => {
  await write("node/stale", FIRST + 1n);
  await assert.rejects(write("node/stale", FIRST), { code: "HF001" });
  assert.deepEqual(await writers("node/stale"), [FIRST + 1n]);
});

test("work that has caught a failed statement is no success", async () => {
  const work = (db) => db.query("SELECT 1 / 0").catch(() => undefined);
  await assert.rejects(fenced("node/caught", FIRST, 60, work), /rolled back/);
});

test("failed work is rolled back, and leaves no transaction in the pool", async () => {
  const work = async (db) => {
    await db.query("INSERT INTO node_writes VALUES ('node/failed', 1)");
    throw new RangeError("failed");
  };
  await assert.rejects(fenced("node/failed", FIRST, 60, work), RangeError);
  await write("node/failed", FIRST + 1n);
  assert.deepEqual(await writers("node/failed"), [FIRST + 1n]);
});
