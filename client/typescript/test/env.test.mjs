// Clients from the environment. security.test.mjs connects them with TLS and a secret.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { readEnv } from "../dist/env.js";
import { Client, RefusedError } from "../dist/index.js";

const home = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
process.env.HOME = home;
after(() => rmSync(home, { recursive: true }));

const variables = (values) => Object.fromEntries(Object.entries({ ENDPOINTS: "a", ...values }).map(([name, text]) => [`HOLDFAST_${name}`, text]));

test("durations are those of the command", () => {
  const cases = { "3": 3000, ".5": 500, "500ms\r": 500, "1m30s": 90_000, " 2 Sec ": 2000, "1h 1 min": 3_660_000, "100us": 1, "": undefined };
  for (const [text, ms] of Object.entries(cases)) assert.equal(readEnv(variables({ CONNECT_TIMEOUT: text }), {}).options.connectTimeoutMs, ms, text);
});

test("options take precedence, unless they are undefined", () => {
  const env = variables({ CLUSTER_NAME: "prod\r", CONNECT_TIMEOUT: "soon", TLS_CA: "missing", SECRET_FILE: "missing" });
  const given = { clusterName: undefined, connectTimeoutMs: 5, tls: false, secret: "s" };
  assert.deepEqual(readEnv(env, given), { endpoints: "a", options: { ...given, clusterName: "prod" }, credentials: {} });
});

test("a secret is read again, without its byte-order mark, and outlasts its file", () => {
  const file = join(home, "secret");
  writeFileSync(file, "first\n");
  const { secret } = readEnv(variables({ SECRET_FILE: "~/secret" }), {}).credentials;
  writeFileSync(file, "\ufeffsecond\r\n");
  assert.equal(secret(), "second");
  rmSync(file);
  assert.equal(secret(), "second");
});

test("a file that is not UTF-8 is refused", () => {
  const file = join(home, "encoded");
  const utf16 = ["\ufeffASCII", "ASCII"].flatMap((text) => [Buffer.from(text, "utf16le"), Buffer.from(text, "utf16le").swap16()]);
  for (const bytes of [...utf16, Buffer.from("é", "latin1")]) {
    writeFileSync(file, bytes);
    refuses({ SECRET_FILE: file }, `${file} is not UTF-8 text; save it as UTF-8`);
    refuses({ TLS_CA: file }, `${file} is not PEM text; save it as UTF-8`);
  }
});

test("an error names its variable", () => {
  writeFileSync(join(home, "two"), "one\ntwo\n");
  const cases = [
    ["ENDPOINTS", "", /is not set/], ["ENDPOINTS", "a http://b", /scheme/],
    ...["0", "-1", "1M", "1,5s", "1m30", "1.2.3", "soon"].map((text) => ["CONNECT_TIMEOUT", text, /positive duration/]),
    ["TLS_CA", "~/missing", /no such file/], ["TLS_CA", "~/two", /not a PEM file/], ["TLS_KEY", "~/two", /no CA/],
    ["SECRET_FILE", "~/two", /more than one line/], ["CLUSTER_NAME", "a".repeat(256), /255/],
  ];
  for (const [name, text, pattern] of cases) {
    assert.throws(() => Client.fromEnv({}, variables({ [name]: text })), (error) => {
      assert.match(error.message, pattern);
      return error instanceof RefusedError && error.message.includes(`HOLDFAST_${name}`);
    }, `${name}=${text}`);
  }
});

const SECRET = `hf_SECRET-_${"a".repeat(35)}`;

/** Checks the error's message, and that no cause, stack or property has the secret. */
function refuses(values, text) {
  assert.throws(() => Client.fromEnv({}, variables(values)), (error) => {
    assert.doesNotMatch(inspect(error, { depth: null }), /SECRET-/);
    return error instanceof RefusedError && error.message.includes(text);
  });
}

test("an error omits contents in place of a path", () => {
  const secrets = [SECRET, `${SECRET} \r\n`, `"${SECRET}"`, `'${SECRET}' # prod`, `/run/${SECRET}`];
  for (const name of ["SECRET_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY"]) {
    for (const value of [...secrets, "x\n-----BEGIN KEY-----\nSECRET-", "SECRET-/".repeat(32), "é".repeat(128)]) {
      refuses({ [name]: value }, "give the path of a file");
      readEnv(variables({ [name]: value }), { secret: "s", tls: false });
    }
  }
  assert.throws(() => readEnv(variables({ SECRET_FILE: SECRET }), {}), ({ cause }) => cause.code === "ENOENT");
});

test("a path that only resembles a secret is read, or quoted", (t) => {
  const previous = process.cwd();
  t.after(() => process.chdir(previous));
  const directory = join(home, "d".repeat(255));
  mkdirSync(directory);
  process.chdir(directory);

  const lookalike = `hf_${"a".repeat(43)}`;
  for (const missing of ["hf_missing", `${lookalike}a`, `${lookalike}-1`, `pdf${lookalike}`, `my-${lookalike}`, "a".repeat(255)]) {
    refuses({ SECRET_FILE: missing }, missing);
  }
  for (const existing of [SECRET, join(directory, "secret")]) {
    writeFileSync(existing, "s");
    assert.equal(readEnv(variables({ SECRET_FILE: existing }), {}).credentials.secret(), "s");
  }
});

test("an error omits a password in the endpoints", () => {
  for (const inside of ["", ",", " ", "@", "/", ":", "://"]) {
    const list = `a,tcp://user:SECRET-${inside}SECRET-@b:1,c`;
    refuses({ ENDPOINTS: list }, '"...@b:1,c"');
    assert.throws(() => new Client(list.split(",")), { message: /^"\.\.\.@b:1,c"/ });
  }
});
