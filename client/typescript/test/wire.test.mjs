import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Decoder, encode } from "../dist/wire.js";
import { root } from "./harness.mjs";

const goldenDir = join(root, "wire/testdata/golden");
const hex = (text) => Buffer.from(text.replace(/#.*|\s/g, ""), "hex");
const golden = (name) => hex(readFileSync(join(goldenDir, `${name}.hex`), "utf8"));

const owner = 0x0102030405060708n;
const token = 0x000a0b0c0d0e0f10n;
const version = 0x1112131415161718n;
const key = "jobs/ä";

const requests = {
  acquire: [{ op: "A", wait: 30, lease: 10, key }, owner],
  acquire_extended: [{ op: "X", waitMs: 3600000, leaseMs: 7200000, limit: 10, queuedMs: 2570, key, value: "db1:5432" }, owner],
  acquire_shared: [{ op: "X", waitMs: 0, leaseMs: 1000, limit: 0xffffffff, queuedMs: 0, key: "k", value: "" }, owner],
  acquire_try: [{ op: "A", wait: 0, lease: 255, key: "k" }, 0xfffffffffffffffen],
  cancel: [{ op: "C" }, owner],
  find: [{ op: "F", holder: owner, key }, 0xa0cn],
  hello_2: [{ op: "H", label: "web1" }, 0xa0en],
  keep: [{ op: "K", lease: 15, token, key }, 0xa0bn],
  keep_extended: [{ op: "L", leaseMs: 86400000, token, key }, 0xa0bn],
  ping: [{ op: "P" }, 0xa0dn],
  release: [{ op: "R", token, key }, 0xa0an],
  release_delayed: [{ op: "D", delayMs: 300000, token, key }, 0xa0an],
  report: [{ op: "J", delayMs: 300000, token, result: 0x0a02, key }, 0xa0an], // failed, with exit code 10
  run: [{ op: "Y", waitMs: 3600000, leaseMs: 60000, periodMs: 600000, callMs: 2570.9, key, value: "v" }, owner],
  secret: [{ op: "U", secret: "hf_Zm9v" }, 0xa0fn],
  success: [{ op: "Z", delayMs: 15000, token, periodMs: 600000, callMs: 300000, ageMs: 2570, key }, 0xa0an],
  watch: [{ op: "W", waitMs: 60000, version, after: 0n, key }, 0xa10n],
  watch_next: [{ op: "W", waitMs: 0, version: 0n, after: token, key }, 0xa10n],
};

const leasesMs = new Map(); // these pages report no leases
const holder = { token, owner, slot: 9, limit: 10, remainingMs: 10000, released: true, label: "web1", value: "db1:5432" };
const replies = {
  acquired: { op: "A", owner, token, waitedMs: 2570, slot: 0 },
  busy: { op: "B", owner },
  done: { op: "D", owner, callMs: 300000, ageMs: 2570 },
  granted: { op: "G", owner, token, waitedMs: 2570, slot: 9 },
  holders: { op: "O", owner: 0xa10n, version, count: 2, waiters: 10, next: token, holders: [holder], leasesMs },
  holders_free: { op: "O", owner: 0xa10n, version, count: 0, waiters: 0, next: 0n, holders: [], leasesMs },
  kept: { op: "K", owner: 0xa0bn },
  known: { op: "U", owner: 0xa0fn },
  leader: { op: "L", owner: 0x6c65616465720000n, epoch: 2570n, node: owner },
  moved: { op: "M", owner, address: "n2.example:7430" },
  moved_unknown: { op: "M", owner, address: "" },
  not_held: { op: "N", owner: 0xa0bn },
  pong: { op: "P", owner: 0xa0dn },
  refused: { op: "E", owner, code: 2, text: "lease" },
  refused_session: { op: "E", owner: 0n, code: 5, text: "" },
  released: { op: "R", owner: 0xa0an },
  state: { op: "S", owner: 0xa0cn, token, holder: owner, remainingMs: 10000, waiters: 10 },
  state_free: { op: "S", owner: 0xa0cn, token: 0n, holder: 0n, remainingMs: 0, waiters: 0 },
  timeout: { op: "T", owner },
  view: { op: "V", owner: 0x7374616e64627900n, epoch: 2570n, node: owner, spreadMs: 1290, leads: false, address: "n2:7430" },
  welcome: { op: "I", owner: 0xa0en, id: "000102030405060708090a0b0c0d0e0f", revision: 2, name: "prod" },
};

function decode(...chunks) {
  const decoder = new Decoder();
  const decoded = [];
  for (const chunk of chunks) decoder.push(chunk, (reply) => decoded.push(reply));
  return decoded;
}

test("every golden file has a case", () => {
  const names = [...Object.keys(replies).map((n) => `reply_${n}.hex`), ...Object.keys(requests).map((n) => `request_${n}.hex`)];
  names.push("request_shorten.hex", "request_abandon.hex", "request_regrant.hex"); // only gateways send them
  names.push("request_not_started.hex"); // only holdfast lock sends it
  names.push("request_hello.hex", "request_hello_unnamed.hex", "request_query.hex", "reply_hello.hex"); // for version 1
  assert.deepEqual(names.sort(), readdirSync(goldenDir).sort());
});

test("requests encode to the golden bytes", () => {
  for (const [name, args] of Object.entries(requests)) assert.deepEqual(encode(...args), golden(`request_${name}`), name);
});

test("the longest request is not truncated", () => {
  const frame = encode({ ...requests.acquire_shared[0], key: "ä".repeat(256), value: "😀".repeat(256) }, owner);
  assert.equal(frame.subarray(27).toString(), `${"ä".repeat(256)}${"😀".repeat(256)}\n`);
});

test("the age of a call does not wrap around", () => {
  const frame = encode({ ...requests.run[0], callMs: 2 ** 32 + 5 }, owner);
  assert.equal(frame.readUInt32BE(13), 2 ** 32 - 1);
});

test("golden replies decode however the stream is split", () => {
  const stream = Buffer.concat(Object.keys(replies).map((name) => golden(`reply_${name}`)));
  const want = Object.values(replies);
  assert.deepEqual(decode(...[...stream].map((byte) => Buffer.of(byte))), want);
  for (let i = 0; i <= stream.length; i++) assert.deepEqual(decode(stream.subarray(0, i), stream.subarray(i)), want);
});

test("a truncated reply is not delivered", () => {
  for (const name of Object.keys(replies)) {
    const frame = golden(`reply_${name}`);
    for (let i = 0; i < frame.length; i++) assert.deepEqual(decode(frame.subarray(0, i)), [], name);
  }
});

test("invalid replies are rejected", () => {
  const [zero, one] = ["00".repeat(8), "0000000000000001"];
  const page = (json) => `4f ${one} ${one} ${zero} ${zero} ${Buffer.from(json).toString("hex")} 0a`;
  const invalid = {
    "unknown op": "5a",
    "no newline": `50 ${one} 50`,
    "A with token 0": `41 ${one} ${zero} 00000000 0a`,
    "G with token 0": `47 ${one} ${zero} ${zero} 0a`,
    "code 0": `45 00 ${one} 0a`,
    "revision 0": `49 ${one} ${one} ${one} 00 0a`,
    "holders of version 0": `4f ${one} ${zero} ${zero} ${zero} 5b5d 0a`,
    "text too long": `4d ${one} ${"61".repeat(513)}`,
    "text not UTF-8": `4d ${one} eda080 0a`,
    "page not JSON": page("["),
    "page not an array": page("{}"),
    "null holder": page("[null]"),
    "token as a number": page('[{"token":1}]'),
  };
  for (const [name, bytes] of Object.entries(invalid)) assert.throws(() => decode(hex(bytes)), Error, name);
});
