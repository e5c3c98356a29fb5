// The manual's examples, and what else must compile against the package's declarations.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { examples } from "./project.mjs";

/** Valid for every supported compiler, with `declaration`. */
export const LIBRARY = `
  import { Client } from "holdfast";
  const client = new Client("127.0.0.1:7420");
  export const one = (key: string) => client.acquire(key);
  export const all = (keys: string[]) => client.acquireAll(keys);
  // @ts-expect-error: a duration must name its unit
  client.acquire("k", { wait: 30 });
  // @ts-expect-error: a token is not a number
  client.acquire("k").then((lock): number => lock.token);
  export const job = client.once("k", 1000, async () => 7).then((result): number => (result.ran ? result.value : 0));
  // @ts-expect-error: a skip has no value
  client.once("k", 1000, () => 7).then((result) => result.value);
  // @ts-expect-error: once takes no minimum hold
  client.once("k", 1000, () => 7, { atLeastMs: 5000 });
  // A test double need not be disposable.
  export const double: Awaited<ReturnType<Client["acquire"]>> = {} as import("holdfast").Lock;`;

/** Compiles the examples and a library with the settings of `tsc --init`. Example i becomes out/example{i}.js. */
export async function compileExamples(project, tsc) {
  examples().forEach((code, i) => project.write(`example${i}.ts`, code));
  project.write("library.ts", `${LIBRARY}\nexport async function use() { await using lock = await one("k"); return lock.token; }`);
  await project.run(process.execPath, [tsc, "--init"]);
  await project.run(process.execPath, [tsc, "--outDir", "out", "--lib", "esnext,dom"]);
}

/** Runs the compiled examples against a cluster, and compares their output with their comments. */
export async function runExamples(project, { endpoints: [endpoint] }, [program, ...args]) {
  assert.ok(examples().length >= 7);
  for (const [i, code] of examples().entries()) {
    const compiled = readFileSync(join(project.dir, `out/example${i}.js`), "utf8");
    project.write("example.mjs", compiled.replace(/127\.0\.0\.1:74[234]0/g, endpoint));
    const { stdout, stderr } = await project.run(program, [...args, "example.mjs"], { HOLDFAST_ENDPOINTS: endpoint });
    assert.equal(stderr, "");
    const expected = [...code.matchAll(/\/\/ prints: (.*)/g)].map((match) => match[1]);
    assert.ok(expected.length > 0, `no expected output in:\n${code}`);
    for (const line of expected) assert.ok(stdout.includes(line.replace(/…$/, "")), `${code}\nprinted:\n${stdout}`);
  }
}
