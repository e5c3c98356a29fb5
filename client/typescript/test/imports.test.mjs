// No source file depends on itself, not even through an import of types.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { test } from "node:test";
import ts from "typescript";
import { packageDir } from "./harness.mjs";

function importsOf(file) {
  const names = ts.preProcessFile(readFileSync(file, "utf8")).importedFiles.map(({ fileName }) => fileName);
  const resolve = (name) => ts.resolveModuleName(name, file, { module: ts.ModuleKind.Node16 }, ts.sys).resolvedModule.resolvedFileName;
  return names.filter((name) => name.startsWith(".")).map(resolve);
}

test("there is no import cycle", () => {
  const source = join(packageDir, "src");
  const checked = new Set();
  const visit = (file, importers) => {
    const chain = [...importers, relative(source, file)];
    assert.ok(!importers.includes(chain.at(-1)), `import cycle: ${chain.join(" -> ")}`);
    if (checked.has(file)) return;

    for (const imported of importsOf(file)) visit(imported, chain);
    checked.add(file);
  };

  visit(join(source, "index.mts"), []);
  assert.deepEqual([...checked].sort(), ts.sys.readDirectory(source).sort(), "the entry point must lead to every file");
});
