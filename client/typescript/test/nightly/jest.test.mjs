// The manual's fixture under Jest.

import { join } from "node:path";
import { it } from "node:test";
import { startCluster } from "../harness.mjs";
import { Project } from "../project.mjs";
import { nightlyModules } from "./tools.mjs";

const SUITE = `
  const { execFileSync } = require("node:child_process");
  const { Client, LockLostError } = require("holdfast");
  const client = Client.fromEnv(); // as an application does when it is imported

  test("a report whose lock was lost fails", async () => {
    await expect(client.withLock("report", () => execFileSync("holdfast", ["break", "--now", "report"]))).rejects.toThrow(LockLostError);
  }, 90_000);`;

const MOCKED = `
  jest.useFakeTimers();
  const { Client, TimeoutError } = require("holdfast");

  test("a lock outlasts its lease in real time, and an hour of mocked time", async () => {
    const client = Client.fromEnv();
    await client.withLock("mocked", { leaseMs: 6000 }, async () => {
      jest.advanceTimersByTime(3_600_000);
      await expect(client.acquire("mocked", { waitMs: 7000 })).rejects.toThrow(TimeoutError);
    });
  }, 90_000);`;

for (const flag of ["--runInBand", "--maxWorkers=2"]) {
  it(`Jest with ${flag} leaves the shell's cluster alone, and the client keeps real time`, async (t) => {
    const [project, cluster] = await Promise.all([Project.withClient(), startCluster()]);
    t.after(() => project.remove());
    t.after(() => cluster.stop());
    project.write("package.json", '{ "private": true }');
    for (const file of ["throwaway.mjs", "jest.config.mjs"]) project.copy(file);
    project.write("report.test.js", SUITE);
    project.write("mocked.test.js", MOCKED);
    await project.sparesCluster(t, cluster, [process.execPath, join(nightlyModules, "jest/bin/jest.js"), "--no-cache", flag], /2 passed, 2 total/);
  });
}
