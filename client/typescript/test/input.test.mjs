import assert from "node:assert/strict";
import { test } from "node:test";
import { parseEndpoints } from "../dist/address.js";
import { Client, RefusedError } from "../dist/index.js";
import { checkKeys } from "../dist/input.js";

const refused = (pattern) => (error) => error instanceof RefusedError && pattern.test(error.message);

test("endpoints are accepted as people type them", () => {
  const cases = [
    ["db1", "db1:7420"],
    [" db1:7000 , db2,\n", "db1:7000 db2:7420"],
    [["TCP://db_1.example.:1/", "a b"], "db_1.example.:1 a:7420 b:7420"],
    ["db1:7000/ db2/\t[::1]/", "db1:7000 db2:7420 [::1]:7420"],
    [":7430", "localhost:7430"],
    ["::1,[::1],[fe80::1%eth0]:9", "[::1]:7420 [::1]:7420 [fe80::1%eth0]:9"],
  ];
  for (const [input, want] of cases) assert.equal(parseEndpoints(input).map((address) => address.name).join(" "), want);
});

test("endpoints that cannot be dialled are refused", () => {
  for (const input of ["", [], undefined, [7420], "7420", "http://a", "/", "a/b", "a:", "a:0", "a:65536", "10.0.1", "::1:7420", "[a]:1", "a;b"]) {
    assert.throws(() => parseEndpoints(input), RefusedError, String(input));
  }
});

test("bad client options are refused", () => {
  const cases = [
    [{ secret: "a\nb" }, /^the secret contains a newline; remove or escape it$/],
    [{ secret: "" }, /the secret has 0 bytes/],
    [{ label: "\ud800" }, /lone surrogate/],
    [{ cluster: "prod" }, /unknown option "cluster".*clusterName/],
    [{ tls: { ca: "ca.pem" } }, /not its path/],
    [{ tls: { cert: "-----BEGIN" } }, /pass both/],
    [{ tls: { rejectUnauthorized: false } }, /unknown option/],
  ];
  for (const [options, pattern] of cases) assert.throws(() => new Client("unused", options), refused(pattern));
});

test("bad arguments are refused before anything is sent", async () => {
  const client = new Client("unused");
  await client.close(); // a call that passed the checks would fail with ClosedError
  const cases = [
    [() => client.acquire(""), /the key has 0 bytes/],
    [() => client.acquire("ä".repeat(257)), /514 bytes/],
    [() => client.acquire("a\nb"), /newline/],
    [() => client.acquire("k", { atMostMs: NaN }), /atMostMs must be a positive number/],
    [() => client.acquire("k", { atMostMs: "1h" }), /atMostMs must be a positive number/],
    [() => client.acquire("k", { atMostMs: 1, atLeastMs: 2 }), /atMostMs 1 is less than atLeastMs 2/],
    [() => client.acquire(7), /must be a string/],
    [() => client.acquire("😀".slice(0, 1)), /lone surrogate/],
    [() => client.acquire("k", { value: "a\udc00" }), /lone surrogate/],
    [() => client.acquireAll(["a", "\ud800"]), /lone surrogate/],
    [() => client.holders("\ud800"), /lone surrogate/],
    [() => client.watch("\ud800").next(), /lone surrogate/],
    [() => client.acquireAll("ab"), /array/],
    [() => client.acquire("k", { lease: 60 }), /use leaseMs, in milliseconds/],
    [() => client.acquire("k", { leaseMs: 15 }), /milliseconds from 1000/],
    [() => client.acquire("k", { waitMs: NaN }), /not NaN/],
    [() => client.acquire("k", { waitMs: Infinity }), /24 hours/],
    [() => client.acquire("k", { waitMs: "30s" }), /not "30s"/],
    [() => client.acquire("k", { limit: 0 }), /limit/],
    [() => client.acquire("k", { limit: 2, shared: true }), /only one/],
    [() => client.acquire("k", { shared: "false" }), /true or false/],
    [() => client.acquire("k", { signal: new AbortController() }), /controller.signal/],
    [() => client.withLock("k", {}), /\(key, options, fn\)/],
    [() => client.release("k", 5), /bigint/],
    [() => client.release("k", 1n << 64n), /64-bit/],
    [() => client.renew("k", 1n, { leaseMs: 0 }), /leaseMs/],
    [() => client.release("k", 1n, { delayMs: NaN }), /delayMs/],
  ];
  for (const [call, pattern] of cases) await assert.rejects(call, refused(pattern), String(call));
});

test("keys are sorted by their bytes, not by UTF-16", () => {
  assert.deepEqual(checkKeys(["😀", "\uff5e", "b", "B", "b"]), ["B", "b", "\uff5e", "😀"]);
});
