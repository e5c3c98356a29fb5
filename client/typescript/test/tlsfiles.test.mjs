// The rule last-valid-files, against a scripted leader with mutual TLS.

import assert from "node:assert/strict";
import { createPrivateKey, generateKeyPairSync, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { createServer } from "node:tls";
import { Client, RefusedError } from "../dist/index.js";
import { eventually, run } from "./harness.mjs";
import { Leader } from "./leader.mjs";

const dir = mkdtempSync(join(tmpdir(), "holdfast-ts-"));
after(() => rmSync(dir, { recursive: true }));

/** Creates a certificate that can serve as a CA's, a node's or a client's. */
async function issue(name, issuer) {
  const signer = issuer ? ["-CA", `${issuer}.pem`, "-CAkey", `${issuer}.key`] : [];
  await run("openssl", [
    "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-subj", `/CN=${name}`,
    "-addext", "subjectAltName=IP:127.0.0.1", "-out", `${name}.pem`, "-keyout", `${name}.key`, ...signer,
  ], { cwd: dir });
  const read = (extension) => readFileSync(join(dir, `${name}.${extension}`), "utf8");
  return { cert: read("pem"), key: read("key") };
}

const root = await issue("root");
const otherRoot = await issue("other");
const issuing = await issue("issuing", "root");
const node = await issue("node", "issuing");
const alice = await issue("alice", "root");
const bob = await issue("bob", "root");
const VALID = { ca: otherRoot.cert + root.cert, ...alice };
const SERVER = { ca: root.cert, cert: node.cert + issuing.cert, key: node.key };

async function start(t, initial = {}) {
  const leader = new Leader();
  let presented;
  const server = createServer({ ...SERVER, requestCert: true }, (socket) => {
    presented = socket.getPeerCertificate().subject.CN;
    leader.serve(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());

  const home = mkdtempSync(join(dir, "client-"));
  const path = (name) => join(home, name);
  /** Replaces files, and deletes those whose content is null. */
  const write = (files) => {
    for (const [name, content] of Object.entries(files)) {
      if (content === null) rmSync(path(name), { force: true });
      else writeFileSync(path(name), content);
    }
  };
  write({ ...VALID, ...initial });

  const warnings = [];
  const client = Client.fromEnv({ onWarning: (text) => warnings.push(text) }, {
    HOLDFAST_ENDPOINTS: `127.0.0.1:${server.address().port}`,
    HOLDFAST_TLS_CA: path("ca"),
    HOLDFAST_TLS_CERT: path("cert"),
    HOLDFAST_TLS_KEY: path("key"),
  });
  t.after(() => client.close());

  /** Resolves to the name in the certificate of a new connection. */
  const reconnect = async () => {
    leader.hangUp();
    await client.ping();
    return presented;
  };
  /** Resolves to the message with which a client that has no session fails. */
  const failure = () => eventually(async () => {
    const { message } = await client.acquire("k", { waitMs: 100 }).catch((error) => error);
    return /no leader is available/.test(message) && !/no answer/.test(message) && message;
  });
  return { server, path, write, warnings, reconnect, failure };
}

const damages = {
  "missing": () => null,
  "empty": () => "",
  "not text": () => Buffer.of(0xc3, 0x28),
  "garbage in a block": (pem) => pem.replace(/\nM../g, "\nAAA"),
  "cut off in its first block": (pem) => pem.slice(0, 100),
  "cut off in a later block": (pem) => pem + pem.slice(0, 100),
  "cut off in the first line of a later block": (pem) => pem + pem.slice(0, 7),
};
const otherKind = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" });
const cases = [["cert", "renewed without the key", bob.cert], ["key", "of another algorithm", otherKind]];
for (const [file, pem] of Object.entries(VALID)) {
  for (const [how, damage] of Object.entries(damages)) cases.push([file, how, damage(pem)]);
}
for (const separator of ["", "\n"]) {
  const bundle = otherRoot.cert + issuing.cert.slice(0, 100) + separator + root.cert;
  cases.push(["ca", `cut off in a middle block, before ${JSON.stringify(separator)}`, bundle]);
}

describe("a client connects, and warns,", () => {
  for (const [file, how, content] of cases) {
    test(`if its ${file} file is ${how}`, async (t) => {
      const { path, write, warnings, reconnect } = await start(t);
      write({ [file]: content });
      assert.equal(await reconnect(), "alice");
      assert.equal(warnings.length, 1);
      assert.ok(warnings.every((text) => text.includes(path(file)) && text.includes("last valid")), warnings[0]);
    });
  }
});

describe("a client does not start, and names the file,", () => {
  const encrypted = createPrivateKey(alice.key).export({ type: "pkcs8", format: "pem", cipher: "aes-128-cbc", passphrase: "p" });
  const unusable = [
    ["ca", "a key", alice.key], ["cert", "a key", alice.key], ["key", "a certificate", alice.cert],
    ["key", "another certificate's", bob.key], ["key", "encrypted", encrypted],
    ...cases.filter(([, how]) => !/later|middle/.test(how)),
  ];
  for (const [file, how, content] of unusable) {
    test(`if its ${file} file is ${how}`, (t) => {
      return assert.rejects(start(t, { [file]: content }), { name: "RefusedError", message: new RegExp(`client-\\w+/${file}\\b`) });
    });
  }
});

test("the refusal of DER names the conversion", async (t) => {
  const cert = new X509Certificate(alice.cert).raw;
  const key = createPrivateKey(alice.key).export({ type: "pkcs8", format: "der" });
  for (const [file, der] of Object.entries({ ca: cert, cert, key })) {
    await assert.rejects(start(t, { [file]: der }), { message: new RegExp(`/${file} is not PEM.*openssl x509 -inform DER.*openssl pkey`) });
  }
});

test("files may have CRLF, and a byte-order mark before each part", async (t) => {
  const saved = (...pems) => pems.map((pem) => `\ufeff${pem.replaceAll("\n", "\r\n")}`).join("");
  const { reconnect } = await start(t, { ca: saved(otherRoot.cert, root.cert), cert: saved(bob.cert), key: saved(bob.key) });
  assert.equal(await reconnect(), "bob");
});

test("a client warns once for each episode", async (t) => {
  const { write, warnings, reconnect } = await start(t);
  for (const [episode, file] of ["ca", "ca", "key", "key"].entries()) {
    write({ [file]: null });
    assert.deepEqual([await reconnect(), await reconnect()], ["alice", "alice"]);
    write(VALID);
    await reconnect();
    assert.equal(warnings.length, episode + 1);
  }
});

test("files that vanish together cause one warning", async (t) => {
  const { write, warnings, reconnect } = await start(t);
  write({ ca: null, cert: null, key: null });
  await reconnect();
  assert.equal(warnings.length, 1);
});

test("a new key pair takes effect while the CA file is unusable", async (t) => {
  const { write, reconnect } = await start(t);
  write({ ca: null, ...bob });
  assert.equal(await reconnect(), "bob");
});

const exportKey = (options) => createPrivateKey(bob.key).export({ type: "pkcs8", format: "pem", ...options });
const keyPairForms = {
  "in SEC 1 format": { key: exportKey({ type: "sec1" }) },
  "encrypted with an empty passphrase": { key: exportKey({ cipher: "aes-128-cbc", passphrase: "" }) },
  "in one file with its certificate": { cert: bob.key + bob.cert, key: bob.cert + bob.key },
  "surrounded by text": { key: `Bag Attributes\n${bob.key}end` },
};
for (const [form, files] of Object.entries(keyPairForms)) {
  test(`a key that is ${form} works at the start and in a rotation`, async (t) => {
    const fresh = await start(t, { ...bob, ...files });
    assert.equal(await fresh.reconnect(), "bob");

    const running = await start(t);
    running.write({ ...bob, ...files });
    assert.equal(await running.reconnect(), "bob");
  });
}

test("a new CA file takes effect while the key pair is unusable", async (t) => {
  const { write, reconnect, failure } = await start(t);
  write({ ca: otherRoot.cert, key: null });
  assert.match(await failure(), /self.signed|issuer/);
  write({ ca: root.cert });
  assert.equal(await reconnect(), "alice");
});

test("the refusal of a kept certificate names the unusable file, unlike that of a connection", async (t) => {
  const { server, path, write, failure } = await start(t);
  server.setSecureContext({ ...SERVER, ca: otherRoot.cert });
  write({ key: "" });
  assert.ok((await failure()).includes(path("key")));
  server.close();
  assert.doesNotMatch(await eventually(async () => /.*ECONNREFUSED.*/.exec(await failure())?.[0]), /last valid/);
});

test("a client that never had valid files fails at once", async (t) => {
  for (const files of [{ ca: "" }, { cert: bob.cert }]) await assert.rejects(start(t, files), RefusedError);
});

test("a CA file that was damaged from the start is accepted, and so are its later versions", async (t) => {
  for (const tail of [bob.cert.slice(0, 100), damages["garbage in a block"](bob.cert)]) {
    const { write, warnings, reconnect } = await start(t, { ca: otherRoot.cert + tail });
    write({ ca: root.cert + tail });
    await reconnect();
    assert.deepEqual(warnings, []);
  }
});

test("a certificate that is commented out is no damage", async (t) => {
  const { write, reconnect } = await start(t, { ca: otherRoot.cert });
  write({ ca: `${root.cert}# ${otherRoot.cert}` });
  await reconnect();
});

test("an issuing CA is enough, and another one of the same root is not", async (t) => {
  const { write, reconnect, failure } = await start(t, { ca: bob.cert });
  assert.match(await failure(), /self.signed|issuer/);
  write({ ca: issuing.cert });
  await reconnect();
});
