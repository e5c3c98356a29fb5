// The manual's Express application in a process of its own.

import { recipe } from "./project.mjs";

/**
 * Starts it in a project that has Express. A payment prints its start and its end, and fails if its signal aborts.
 * That of the order "slow" lasts until the standard input ends, and that of "inner" times out on another lock.
 */
export async function startApp(t, project, cluster, waitMs) {
  const code = recipe("express()").replace("listen(3000)", 'listen(0, "127.0.0.1")').replace("5000", waitMs ?? "$&");
  project.write("server.mjs", `${code}
    import { once } from "node:events";
    import { setTimeout as sleep } from "node:timers/promises";
    server.on("listening", () => console.log("port " + server.address().port));
    server.on("request", (req, res) => res.on("close", () => res.writableEnded || console.log("left")));
    for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => console.log("stopping"));
    let inputEnded;
    async function charge(id, { key, token, signal }) {
      console.log("start " + id);
      if (id === "inner") await client.acquire(key, { waitMs: 0 });
      await (id === "slow" ? inputEnded ??= once(process.stdin.resume(), "end") : sleep(2));
      signal.throwIfAborted();
      console.log("end " + id);
      return { id, token: String(token) };
    }`);
  const app = project.start(t, [process.execPath, "server.mjs"], { HOLDFAST_ENDPOINTS: cluster.endpoints.join() });
  const [, port] = await app.prints(/port (\d+)\n/);
  const pay = (id, signal) => fetch(`http://127.0.0.1:${port}/orders/${id}/pay`, { method: "POST", signal });
  return { ...app, pay };
}
