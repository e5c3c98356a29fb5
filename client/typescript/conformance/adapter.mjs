// The adapter through which client/conformance drives this client. Its README defines the commands.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Client, HoldfastError } from "../dist/index.js";

let client;
const locks = new Map();
const controllers = new Map();
const endings = new Map();
const events = [];
const failure = Object.assign(new Error("the function failed"), { code: "failed" });
const recorders = {
  done: (op, key, _, error) => events.push(`${op} ${key} ${error ? "failed" : "ok"}`),
  jeopardy: ({ key }) => events.push(`jeopardy ${key}`),
  safe: ({ key }) => events.push(`safe ${key}`),
  lost: ({ key, held }) => events.push(`${held ? "held" : "lost"} ${key}`),
  connected: () => events.push("connected"),
  disconnected: () => events.push("disconnected"),
};

function print(message) {
  console.log(JSON.stringify(message, (_, value) => (typeof value === "bigint" ? String(value) : value)));
}

/** Computes in slices of 10 ms, because no client can renew while the event loop is blocked. */
async function compute(until) {
  while (performance.now() < until) {
    await nextTurn();
    const sliceEnd = performance.now() + 10;
    while (performance.now() < sliceEnd);
  }
}

function signalFor(id) {
  controllers.set(id, new AbortController());
  return controllers.get(id).signal;
}

function lockOptions(command) {
  return {
    waitMs: command.unset_wait ? undefined : command.wait_ms,
    leaseMs: command.lease_ms,
    atLeastMs: command.at_least_ms,
    atMostMs: command.at_most_ms,
    autoRenew: !command.no_renew,
    retry: command.retry ?? false,
    limit: command.limit,
    shared: command.shared,
    value: command.value,
    signal: signalFor(command.id),
  };
}

function remember({ id, unwatched }, lock) {
  locks.set(id, lock);
  if (!unwatched) lock.signal.addEventListener("abort", () => print({ lost: id }));
  return lock;
}

/** Returns a function to run under a lock, which replies with its token and waits for `finish`. */
function untilFinished(id) {
  return async (lock) => {
    print({ id, token: remember({ id }, lock).token });
    const fails = await new Promise((resolve) => endings.set(id, resolve));
    if (fails) throw failure;
  };
}

async function acquireAndForget(command) {
  const grant = await client.acquire(command.key, lockOptions(command)).then(({ token, slot }) => ({ token, slot }));
  client = undefined;
  await nextTurn();
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  return grant;
}

function openClient(command) {
  const { endpoints, ca, cert } = command;
  const options = {
    clusterName: command.cluster,
    connectTimeoutMs: command.connect_timeout_ms,
    secret: command.secret,
    releaseOnClose: command.release_on_close,
    hooks: command.hooks && recorders,
  };
  if (!cert) return new Client(endpoints, { ...options, tls: ca ? { ca: readFileSync(ca) } : false });

  // Only fromEnv follows files that are rotated.
  return Client.fromEnv(options, {
    HOLDFAST_ENDPOINTS: String(endpoints),
    HOLDFAST_TLS_CA: ca,
    HOLDFAST_TLS_CERT: cert,
    HOLDFAST_TLS_KEY: command.private_key,
  });
}

const commands = {
  open(command) {
    client = openClient(command);
  },
  async acquire(command) {
    if (command.forget) return acquireAndForget(command);
    const { token, slot } = remember(command, await client.acquire(command.key, lockOptions(command)));
    return { token, slot };
  },
  async acquire_all(command) {
    remember(command, await client.acquireAll(command.keys, lockOptions(command)));
  },
  campaign({ id, key, lease_ms: leaseMs, at_most_ms: atMostMs }) {
    return client.campaign(key, { leaseMs, atMostMs }, untilFinished(id));
  },
  async once(command) {
    const { id, key, period_ms: periodMs } = command;
    const { ran } = await client.once(key, periodMs, untilFinished(id), { ...lockOptions(command), retry: true });
    return { ran };
  },
  run(command) {
    const { id, key, listed } = command;
    return client.withLock(key, { ...lockOptions(command), retry: true, listed }, untilFinished(id));
  },
  finish: ({ target, fail }) => endings.get(target)(fail),
  spin({ threads, wait_ms: waitMs }) {
    for (let i = 0; i < threads; i++) compute(performance.now() + waitMs);
  },
  close: () => client.close(),
  events: () => ({ events }),
  check: ({ target }) => ({ held: locks.get(target).held }),
  release: ({ target, delay_ms: delayMs }) => locks.get(target).release({ delayMs }),
  renew_token: ({ key, token, lease_ms: leaseMs }) => client.renew(key, token, { leaseMs: leaseMs || undefined }),
  async watch({ id, key }) {
    for await (const { holders } of client.watch(key, { signal: signalFor(id) })) {
      print({ id, holders: holders.map(({ token, value }) => ({ token, value })) });
    }
  },
  cancel: ({ target }) => controllers.get(target).abort(),
};

async function execute(command) {
  const { id, op } = command;
  try {
    print({ id, ...await commands[op](command) });
  } catch (error) {
    const coded = error instanceof HoldfastError || error === failure;
    if (!coded && error.name !== "AbortError") throw error;
    print({ id, error: coded ? error.code : "cancelled", message: error.message });
  }
}

createInterface({ input: process.stdin })
  .on("line", (line) => execute(JSON.parse(line)))
  .on("close", () => process.exit(0));
