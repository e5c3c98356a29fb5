// Tests of the caller's code that mock the timers and the clocks.

import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { packageDir, run, startCluster } from "./harness.mjs";
import { MOCKS, load, program } from "./mocks.mjs";

const cluster = await startCluster();

describe("the client runs in real time", { concurrency: 4 }, () => {
  after(() => cluster.stop());

  async function passes(...code) {
    const { stdout } = await run(process.execPath, ["--no-warnings", "--eval", program(cluster, ...code)], { cwd: packageDir });
    assert.equal(stdout, "done");
  }

  for (const [name, install] of Object.entries(MOCKS)) {
    it(`with the mocks of ${name} from before the import`, () => passes(install, load));
    it(`with the mocks of ${name} from after the import`, () => passes(load, install));
  }

  it("with a stub of os.uptime from after the import", () => passes(
    load, MOCKS.Sinon, 'sinon.stub(require("node:os"), "uptime");',
  ));

  it("where a step of the wall clock counts as a suspension", () => passes(
    'require("node:os").uptime = () => 0;', MOCKS["node:test"], load,
  ));
});
