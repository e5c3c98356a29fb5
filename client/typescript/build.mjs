// Compiles src/ into dist/ unless that is up to date. It installs the compiler if necessary, because npm does not
// before it packs or links a folder.

import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const STAMP = "dist/.built";

/** @param {string} file */
function readIfPresent(file) {
  return existsSync(file) ? readFileSync(file, "utf8") : undefined;
}

/**
 * Runs a shell command, or exits if it fails. Its output goes to stderr, because callers parse stdout.
 * @param {string} command
 */
function run(command) {
  const { status } = spawnSync(command, { shell: true, stdio: ["ignore", 2, 2] });
  if (status === 0) return;

  console.error(`build holdfast: "${command}" failed in ${process.cwd()}`);
  process.exit(status ?? 1);
}

process.chdir(fileURLToPath(new URL(".", import.meta.url)));
// A packed copy is already compiled, but npm also runs this script when it links an unpacked one.
if (!existsSync("src")) process.exit(0);

const { devDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
// The package "typescript" is version 6, because ESLint and the tests need its API. An alias ends in @VERSION.
const pins = ["typescript-7", "@types/node"].map((name) => [name, devDependencies[name].split("@").at(-1)]);

const sources = readdirSync("src", { recursive: true }).filter((name) => name.endsWith("ts")).sort();
const inputs = ["tsconfig.json", ...sources.map((name) => `src/${name}`)].map((file) => [file, readIfPresent(file)]);
const digest = createHash("sha256").update(JSON.stringify([pins, inputs])).digest("hex");
if (readIfPresent(STAMP) === digest) process.exit(0);

const installed = pins.every(([name, version]) => {
  const manifest = readIfPresent(`node_modules/${name}/package.json`);
  return manifest !== undefined && JSON.parse(manifest).version === version;
});
// The flags override those of an outer npm command, which passes its own on in the environment.
if (!installed) run("npm ci --prefix=. --include=dev --ignore-scripts --no-global --no-dry-run --no-audit --no-fund");

rmSync("dist", { recursive: true, force: true });
run("node node_modules/typescript-7/bin/tsc");
writeFileSync(STAMP, digest);
