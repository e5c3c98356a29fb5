// The declarations with other versions of TypeScript than the one that builds them.

import { join } from "node:path";
import { it } from "node:test";
import { Project } from "../project.mjs";
import { compileExamples, LIBRARY } from "../types.mjs";
import { nightlyModules } from "./tools.mjs";

const tsc = (version) => join(nightlyModules, `typescript-${version}/bin/tsc`);

for (const version of ["5.9", "7"]) {
  it(`the examples compile in a fresh project of TypeScript ${version}`, async (t) => {
    const project = await Project.withClient();
    t.after(() => project.remove());
    await compileExamples(project, tsc(version));
  });
}

for (const version of ["4.8", "5.9", "7"]) {
  it(`the declarations compile with TypeScript ${version}, without @types/node`, async (t) => {
    const project = await Project.withClient();
    t.after(() => project.remove());
    const files = ["library.mts", "library.cts"];
    for (const file of files) project.write(file, LIBRARY);
    await project.run(process.execPath, [tsc(version), "--strict", "--declaration", "--target", "es2022", "--module", "node16", ...files]);
  });
}
