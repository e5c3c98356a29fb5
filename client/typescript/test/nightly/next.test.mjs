// The manual's recipe in Next.js, whose routes and pages each get a copy of the package.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, it } from "node:test";
import { eventually, run, startCluster } from "../harness.mjs";
import { Project, recipe } from "../project.mjs";
import { nightlyModules } from "./tools.mjs";

const [project, cluster] = await Promise.all([Project.withClient(), startCluster()]);
after(async () => {
  await cluster.stop();
  project.remove();
});

// Turbopack follows no link that leaves the project.
await run("cp", ["-a", `${nightlyModules}/.`, join(project.dir, "node_modules")]);
project.env.NEXT_TELEMETRY_DISABLED = "1";
const next = [process.execPath, "node_modules/next/dist/bin/next"];

project.copy("lib/holdfast.js");
const attempt = (revision) => `
  import { TimeoutError } from "holdfast";
  import { holdfast } from "./holdfast.js";

  /** Reports on a conflict, and on how many clients and copies of the package this process has seen. */
  export async function attempt() {
    const client = holdfast();
    const error = await client.withLock("next", () => client.acquire("next", { waitMs: 0 }).catch((thrown) => thrown));
    const clients = (globalThis.clients ??= new Set()).add(client).size;
    const copies = (globalThis.copies ??= new Set()).add(TimeoutError).size;
    return "revision=${revision} timeout=" + (error instanceof TimeoutError) + " clients=" + clients + " copies=" + copies;
  }`;
project.write("lib/attempt.js", attempt(0));
project.write("app/layout.js", "export default function Layout({ children }) { return <html><body>{children}</body></html>; }");
project.write("app/page.js", `
  import { attempt } from "../lib/attempt.js";
  export const dynamic = "force-dynamic";
  export default async function Page() { return <p>{await attempt()}</p>; }`);
project.write("app/route/route.js", `
  import { attempt } from "../../lib/attempt.js";
  export async function GET() { return new Response(await attempt()); }`);

/** Resolves to a function that fetches a path. */
async function serve(t, command) {
  const server = project.start(t, [...next, command, "--hostname", "127.0.0.1", "--port", "0"], { HOLDFAST_ENDPOINTS: cluster.endpoints[0] });
  const [origin] = await server.prints(/http:\/\/127\.0\.0\.1:\d+(?=\D)/);
  return async (path) => (await fetch(origin + path)).text();
}

it("builds without the variables, and recognizes errors across copies", async (t) => {
  await project.run(next[0], [next[1], "build"]);
  const get = await serve(t, "start");
  assert.match(await get("/route"), /timeout=true clients=1 copies=1/);
  assert.match(await get("/"), /timeout=true clients=1 copies=2/);
});

it("keeps one client through reloads", async (t) => {
  const get = await serve(t, "dev");
  for (let revision = 0; revision < 3; revision++) {
    project.write("lib/attempt.js", attempt(revision));
    project.write("lib/holdfast.js", `${recipe("// lib/holdfast.js")}\nexport const revision = ${revision};`);
    for (const path of ["/route", "/"]) {
      await eventually(async () => (await get(path)).includes(`revision=${revision}`));
      assert.match(await get(path), /timeout=true clients=1 /);
    }
  }
});
