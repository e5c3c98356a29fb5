// What DNS decides about another cluster at a last known address.

import assert from "node:assert/strict";
import dns from "node:dns/promises";
import { it } from "node:test";
import { Host } from "../dist/host.js";

it("asks DNS if a search in the background has skipped the slow lookup", async (t) => {
  let address = "127.0.0.2";
  t.mock.method(dns, "lookup", async () => [{ address }]);
  const host = new Host({ name: "n.test:7420", host: "n.test", port: 7420 }, true);
  await host.resolve();

  host.slow = true;
  address = "127.0.0.3";
  assert.equal(await host.contradicts("127.0.0.2", "other"), true);
  assert.equal(await host.contradicts("127.0.0.3", "other"), false);
});
