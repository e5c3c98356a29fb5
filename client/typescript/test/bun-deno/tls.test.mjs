// Each runtime parses PEM in its own way. These are the files that all must accept or refuse, against a scripted leader
// that demands a client certificate.

import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { createServer } from "node:tls";
import { packageDir, run } from "../harness.mjs";
import { Leader } from "../leader.mjs";

const RUNTIMES = {
  Node: [process.execPath],
  Bun: ["bun"],
  Deno: ["deno", "run", "--allow-net", "--allow-env", "--allow-sys", "--allow-read"],
};
const ALGORITHMS = {
  RSA: ["rsa:2048"],
  "P-256": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
  "P-384": ["ec", "-pkeyopt", "ec_paramgen_curve:P-384"],
  Ed25519: ["ed25519"],
};

const dir = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
after(() => rmSync(dir, { recursive: true }));
const openssl = async (...args) => (await run("openssl", args, { cwd: dir })).stdout;

async function issue(name, algorithm) {
  const signed = ["-CA", "root.pem", "-CAkey", "root.key", "-addext", "basicConstraints=CA:FALSE"];
  await openssl(
    "req", "-x509", "-nodes", "-newkey", ...ALGORITHMS[algorithm], "-subj", `/CN=${name}`, "-out", `${name}.pem`,
    "-keyout", `${name}.key`, "-addext", "subjectAltName=IP:127.0.0.1", ...name === "root" ? [] : signed,
  );
  const read = (extension) => readFileSync(join(dir, `${name}.${extension}`), "utf8");
  return { cert: read("pem"), key: read("key") };
}

const root = await issue("root", "P-256");
const node = await issue("node", "P-256");
const valid = {};
const mismatched = {};
for (const algorithm of Object.keys(ALGORITHMS)) {
  const { cert, key } = await issue(algorithm, algorithm);
  const other = await issue("other", algorithm);
  const forms = {
    "in PKCS #8": { cert, key },
    "before its certificate in one file": { cert: key + cert, key: key + cert },
    "after its certificate in one file": { cert: cert + key, key: cert + key },
    "surrounded by text": { cert: `Bag Attributes\n${cert}end\n`, key: `Bag Attributes\n${key}end\n` },
    "with CRLF": { cert: cert.replaceAll("\n", "\r\n"), key: key.replaceAll("\n", "\r\n") },
    "with a chain": { cert: cert + root.cert, key },
    "with a CA file that starts with a key": { cert, key, ca: root.key + root.cert },
  };
  if (algorithm !== "Ed25519") {
    forms["in the traditional format"] = { cert, key: await openssl("pkey", "-in", `${algorithm}.key`, "-traditional") };
  }
  if (algorithm.startsWith("P-")) {
    const parameters = await openssl("ecparam", "-name", algorithm);
    forms["after its parameters"] = { cert, key: parameters + forms["in the traditional format"].key };
  }
  for (const [form, files] of Object.entries(forms)) valid[`${algorithm} ${form}`] = files;

  mismatched[`${algorithm} of another certificate`] = { cert, key: other.key };
  mismatched[`${algorithm} of a later certificate in the file`] = { cert: other.cert + cert, key: cert + key };
  mismatched[`${algorithm} for a certificate of the node's algorithm`] = { cert: node.cert, key };
}

const leader = new Leader();
const server = createServer({ ...node, ca: root.cert, requestCert: true }, (socket) => leader.serve(socket));
await once(server.listen(0, "127.0.0.1"), "listening");
after(() => server.close());

const environments = Object.entries({ ...valid, ...mismatched }).map(([name, files], i) => {
  const env = { HOLDFAST_ENDPOINTS: `127.0.0.1:${server.address().port}` };
  for (const [kind, pem] of Object.entries({ ca: root.cert, ...files })) {
    const path = join(dir, `${i}.${kind}`);
    writeFileSync(path, pem);
    env[`HOLDFAST_TLS_${kind.toUpperCase()}`] = path;
  }
  return [name, env];
});
for (const file of ["package.json", "dist"]) {
  cpSync(join(packageDir, file), join(dir, "node_modules/holdfast", file), { recursive: true });
}
writeFileSync(join(dir, "package.json"), '{ "dependencies": { "holdfast": "*" } }');
writeFileSync(join(dir, "ping.mjs"), `
  import { Client } from "holdfast";

  const outcomes = {};
  for (const [name, env] of ${JSON.stringify(environments)}) {
    try {
      const client = Client.fromEnv({}, env);
      await client.ping().finally(() => client.close());
      outcomes[name] = "connected";
    } catch (error) {
      outcomes[name] = error.message;
    }
  }
  console.log(JSON.stringify(outcomes));`);

for (const [runtime, [command, ...args]] of Object.entries(RUNTIMES)) {
  describe(`on ${runtime}, a key`, async () => {
    const outcomes = JSON.parse((await run(command, [...args, "ping.mjs"], { cwd: dir })).stdout);
    for (const name of Object.keys(valid)) it(`${name} connects`, () => assert.equal(outcomes[name], "connected"));
    for (const name of Object.keys(mismatched)) it(`${name} is refused`, () => assert.match(outcomes[name], /does not match/));
  });
}
