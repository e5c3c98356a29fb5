// The declarations with several versions of TypeScript.

import { join } from "node:path";
import { it } from "node:test";
import { tool } from "../harness.mjs";
import { Project } from "../project.mjs";
import { compileExamples, LIBRARY } from "../types.mjs";
import { nightlyModules } from "./tools.mjs";

const COMPILERS = {
  "4.8": join(nightlyModules, "typescript-4.8/bin/tsc"),
  "5.9": join(nightlyModules, "typescript-5.9/bin/tsc"),
  "6": tool("typescript/bin/tsc"),
  "7": tool("typescript-7/bin/tsc"),
};

for (const version of ["5.9", "6"]) {
  it(`the examples compile in a fresh project of TypeScript ${version}`, async (t) => {
    const project = await Project.withClient();
    t.after(() => project.remove());
    await compileExamples(project, COMPILERS[version]);
  });
}

for (const [version, tsc] of Object.entries(COMPILERS)) {
  it(`the declarations compile with TypeScript ${version}, without @types/node`, async (t) => {
    const project = await Project.withClient();
    t.after(() => project.remove());
    const files = ["library.mts", "library.cts"];
    for (const file of files) project.write(file, LIBRARY);
    await project.run(process.execPath, [tsc, "--strict", "--declaration", "--target", "es2022", "--module", "node16", ...files]);
  });
}
