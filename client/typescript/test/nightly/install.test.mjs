// Each way to install the client from a fresh clone, with only Node and the package manager.

import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { delimiter, join } from "node:path";
import { it } from "node:test";
import { packageDir, run, startCluster } from "../harness.mjs";
import { inlineCode, Project, recipe } from "../project.mjs";
import { nightlyModules } from "./tools.mjs";

/** Resolves to a project beside a git repository that has the package's sources, and nothing built or installed. */
async function besideClone(t) {
  const project = new Project();
  t.after(() => project.remove());
  const filter = (path) => !/\/(node_modules|dist|.*\.tgz)$/.test(path.slice(packageDir.length - 1));
  cpSync(packageDir, join(project.clone, "client/typescript"), { recursive: true, filter });
  await run("sh", ["-ec", "git init; git add .; git -c user.name=test -c user.email=test@example.com commit -m sources"], { cwd: project.clone });

  // A compiler on the PATH must not be used.
  const bin = join(project.dir, "bin");
  mkdirSync(bin);
  symlinkSync("/bin/false", join(bin, "tsc"));
  symlinkSync(join(nightlyModules, ".bin/pnpm"), join(bin, "pnpm"));
  project.env.PATH = bin + delimiter + project.env.PATH;
  project.env.npm_config_prefer_offline = "true";
  return project;
}

const COMMANDS = {
  "npm pack": recipe("npm pack"),
  "npm pack in production": `export NODE_ENV=production; ${recipe("npm pack")}`,
  "npm and the folder": "npm install ../holdfast/client/typescript",
  // npm 12 runs a dependency's scripts only after an approval.
  "a link, without scripts": `export npm_config_ignore_scripts=true; ${inlineCode("node ../")}`,
  "pnpm and git": inlineCode("source="),
};

for (const [name, command] of Object.entries(COMMANDS)) {
  it(`installs with ${name}`, async (t) => {
    const project = await besideClone(t);
    const { stdout: commit } = await run("git", ["rev-parse", "HEAD"], { cwd: project.clone });
    await project.run("sh", ["-ec", command.replace("URL", `file://${project.clone}`).replace("COMMIT", commit.trim())]);
    assert.ok(existsSync(join(project.dir, "node_modules/holdfast/dist/index.d.mts")));
    const cluster = await startCluster({ replicated: true });
    t.after(() => cluster.stop());
    await project.keepsLockThroughCrash(t, cluster, [process.execPath]);
  });
}

it("packs the same bytes from a fresh clone as from this checkout", async (t) => {
  const project = await besideClone(t);
  const pack = async (dir) => {
    const { stdout } = await project.run("npm", ["pack", "--silent", dir]);
    return readFileSync(join(project.dir, stdout.trim()));
  };
  assert.ok((await pack(join(project.clone, "client/typescript"))).equals(await pack(packageDir)));
});
