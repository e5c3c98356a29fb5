// A user's project outside the checkout, and the manual's examples.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { binary, eventually, manual, packageDir, root, run, tokens, waiters } from "./harness.mjs";

const blocks = (language) => [...manual.matchAll(/```(\w+)\n(.*?)```/gs)]
  .filter((match) => match[1] === language).map((match) => match[2]);

/** Returns the one block of the manual that contains the text. */
export function recipe(text) {
  const found = ["text", "console", "js", "ts"].flatMap((language) => blocks(language)).filter((code) => code.includes(text));
  assert.equal(found.length, 1, `blocks with ${text}`);
  return found[0];
}

/** Returns the first code span of the manual that starts with the text. */
export const inlineCode = (text) => manual.split("`").find((code) => code.startsWith(text));

/** Returns the manual's TypeScript examples as whole programs. */
export function examples() {
  const [first, ...rest] = blocks("ts");
  const setup = 'import { Client } from "holdfast";\nconst client = new Client("127.0.0.1:7420");\n';
  return [first, ...rest.map((code) => setup + code)];
}

/** The environment of a user's shell, without what npm and node:test have added. */
function shellEnv() {
  const added = /^(npm_(?!config_(registry|cache|userconfig)$)|HOLDFAST_|NODE_TEST_|NODE_PATH$|INIT_CWD$)/;
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !added.test(name)));
  const path = env.PATH.split(delimiter).filter((dir) => !dir.includes("node_modules"));
  return { ...env, PATH: [dirname(binary), ...path].join(delimiter), npm_config_audit: "false", npm_config_update_notifier: "false" };
}

/** An empty project. The folder beside it, `clone`, does not exist yet. */
export class Project {
  #parent = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
  dir = join(this.#parent, "app");
  clone = join(this.#parent, "holdfast");
  env = shellEnv();

  /** Resolves to a project that has installed the client from this checkout, by the manual's first command. */
  static async withClient() {
    const project = new Project();
    symlinkSync(root, project.clone);
    await project.run("sh", ["-ec", recipe("npm pack")], { npm_config_offline: "true" });
    return project;
  }

  constructor() {
    this.write("package.json", '{ "private": true, "type": "module" }');
  }

  write(file, text) {
    mkdirSync(dirname(join(this.dir, file)), { recursive: true });
    writeFileSync(join(this.dir, file), text);
  }

  /** Saves a block of the manual under the name in its first line. */
  copy(file) {
    this.write(file, recipe(`// ${file}\n`));
  }

  /** Makes an installed package available to the project. */
  link(name, modules = join(packageDir, "node_modules")) {
    symlinkSync(join(modules, name), join(this.dir, "node_modules", name));
  }

  run(program, args, env = {}) {
    return run(program, args, { cwd: this.dir, env: { ...this.env, ...env }, timeout: 300_000 });
  }

  /** Starts a program that ends with the test. `exited` resolves to its exit code, or to the signal that killed it. */
  start(t, [program, ...args], env = {}) {
    const child = spawn(program, args, { cwd: this.dir, env: { ...this.env, ...env }, detached: true });
    let [output, ended] = ["", false];
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (output += data));
    const exited = once(child, "close").then(([code, signal]) => {
      ended = true;
      return code ?? signal;
    });
    t.after(() => {
      if (!ended) process.kill(-child.pid, "SIGKILL");
      return exited;
    });
    const prints = (pattern) => eventually(() => {
      const match = pattern.exec(output);
      assert.ok(match || !ended, `it exited without printing ${pattern}:\n${output}`);
      return match;
    });
    return { child, exited, prints, output: () => output };
  }

  remove() {
    rmSync(this.#parent, { recursive: true });
  }

  /**
   * Checks that a program which `runtime` runs keeps a lock through the crash of the leader of a replicated cluster.
   * It is asked to stop only after it has renewed the lease with the next leader by itself.
   */
  async keepsLockThroughCrash(t, cluster, runtime) {
    this.write("holder.mjs", `
      import { once } from "node:events";
      import { Client } from "holdfast";
      let connections = 0;
      const debug = (message) => message.includes("renewed the lock") && connections > 1 && console.log("renewed");
      const client = Client.fromEnv({ hooks: { connected: () => connections++ }, logger: { debug, info: debug, warn() {} } });
      await client.withLock("crash", { leaseMs: 24_000 }, async ({ token }) => {
        console.log("token " + token);
        await once(process.stdin.resume(), "end");
      });`);
    const holder = this.start(t, [...runtime, "holder.mjs"], { HOLDFAST_ENDPOINTS: cluster.endpoints.join() });
    const [, token] = await holder.prints(/token (\d+)\n/);
    const client = cluster.client(t);
    const rival = client.acquire("crash", { waitMs: 200_000 });
    await waiters(client, "crash", 1);

    const leader = await cluster.leader();
    cluster.signal(leader, "KILL");
    await cluster.leader(leader);
    await holder.prints(/renewed/);
    assert.deepEqual(await tokens(client, "crash"), [BigInt(token)]);
    holder.child.stdin.end();
    assert.equal(await holder.exited, 0, holder.output());
    assert.ok((await rival).token > BigInt(token));
  }

  /** Checks that tests which take and break the key "report" pass in any shell, and leave the shell's cluster alone. */
  async sparesCluster(t, cluster, [program, ...args], passed) {
    const real = { HOLDFAST_ENDPOINTS: cluster.endpoints[0], HOLDFAST_ADMIN_ENDPOINTS: cluster.address("n1", "admin") };
    const secured = { ...real, HOLDFAST_CLUSTER_NAME: "prod", HOLDFAST_TLS_CA: "missing.pem", HOLDFAST_SECRET_FILE: "missing" };
    await cluster.client(t).withLock("report", async (lock) => {
      for (const shell of [{}, real, secured]) {
        const { stdout, stderr } = await this.run(program, args, shell);
        assert.match(stdout + stderr, passed);
        await lock.renew();
      }
    });
  }
}
