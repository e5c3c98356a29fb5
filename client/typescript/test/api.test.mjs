// The public API against that of the last release. Every fact in api/released.txt must still be true.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { facts } from "./api/facts.mjs";
import { packageDir } from "./harness.mjs";

test("the released API still holds", () => {
  const released = readFileSync(join(packageDir, "test/api/released.txt"), "utf8").trimEnd().split("\n");
  const current = new Set(facts(packageDir));
  const broken = released.filter((fact) => !current.has(fact));
  assert.deepEqual(broken, [], `no longer true:\n${broken.join("\n")}`);
});
