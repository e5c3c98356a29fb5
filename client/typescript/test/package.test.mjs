// The tarball, installed outside the checkout as a user would install it.

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import * as holdfast from "../dist/index.js";
import { packageDir, root, run, startCluster } from "./harness.mjs";

const cwd = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
const npm = (...args) => run("npm", [...args, "--offline", "--no-audit", "--no-update-notifier", "--cache", join(cwd, "cache")], { cwd });
writeFileSync(join(cwd, "package.json"), '{ "private": true }');
await npm("pack", packageDir);
await npm("install", `./${readdirSync(cwd).find((name) => name.endsWith(".tgz"))}`);

const cluster = await startCluster();
after(async () => {
  await cluster.stop();
  rmSync(cwd, { recursive: true });
});

async function node(file) {
  const { stdout, stderr } = await run(process.execPath, [file], { cwd });
  assert.equal(stderr, "");
  return stdout;
}

test("the package has no dependencies", () => {
  assert.deepEqual(readdirSync(join(cwd, "node_modules")).filter((name) => !name.startsWith(".")), ["holdfast"]);
});

test("require and import give the same classes", async () => {
  writeFileSync(join(cwd, "both.cjs"), `
    const required = require("holdfast");
    import("holdfast").then(async (imported) => {
      console.log(Object.keys(required).filter((name) => imported[name] === required[name]).sort().join());
      console.log(await new required.Client("${cluster.endpoints}").withLock("cjs", {}, (lock) => typeof lock.token));
    });`);
  const names = Object.keys(holdfast).filter((name) => /^[A-Z]/.test(name));
  assert.equal(await node("both.cjs"), `${names}\nbigint\n`);
});

test("the manual's examples compile against the declarations, and run", async () => {
  const blocks = (page) => [...readFileSync(page, "utf8").matchAll(/```ts\n(.*?)```/gs)].map((match) => match[1]);
  const [first, ...rest] = blocks(join(packageDir, "README.md"));
  const setup = 'import { Client } from "holdfast";\nconst client = new Client("127.0.0.1:7420");\n';
  const examples = [first, ...rest.map((code) => setup + code), ...blocks(join(root, "README.md"))];
  assert.ok(examples.length >= 7);
  examples.forEach((code, i) => writeFileSync(join(cwd, `example${i}.mts`), code.replace(/127\.0\.0\.1:74[234]0/g, cluster.endpoints[0])));
  writeFileSync(join(cwd, "mistakes.cts"), `${setup}
    // @ts-expect-error: a duration must name its unit
    client.acquire("k", { wait: 30 });
    // @ts-expect-error: a token is not a number
    client.acquire("k").then((lock): number => lock.token);`);
  const sources = readdirSync(cwd).filter((name) => /\.[cm]ts$/.test(name));
  await run("tsc", ["--strict", "--target", "es2022", "--module", "node16", ...sources], { cwd });
  for (const [i, code] of examples.entries()) {
    const output = await node(`example${i}.mjs`);
    const expected = [...code.matchAll(/\/\/ prints: (.*)/g)].map((match) => match[1]);
    assert.ok(expected.length > 0, `no expected output in:\n${code}`);
    for (const line of expected) assert.ok(output.includes(line.replace(/…$/, "")), `${code}\nprinted:\n${output}`);
  }
});
