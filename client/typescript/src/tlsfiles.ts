// TLS settings from files that may be rotated. This is the rule last-valid-files in wire/PROTOCOL.md.

import type { KeyObject, X509Certificate } from "node:crypto";
import { configureTls } from "./config";
import type { Security } from "./config";
import { messageOf } from "./errors";
import { crypto } from "./node";
import type { Observer } from "./observer";
import { readText } from "./textfile";

const BEGIN = "-----BEGIN";
/** Also matches a block without its END line, which then fails to parse. */
const CERTIFICATE_BLOCK = /^-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*(-----END [A-Z0-9 ]*CERTIFICATE-----)?/gm;
const KEY_BLOCK = /^-----BEGIN ([A-Z0-9 ]*PRIVATE KEY)-----.*?-----END \1-----/ms;
const NOT_PEM = "is not PEM text; save it as UTF-8 or, if it is DER, convert it with "
  + '"openssl x509 -inform DER -in FILE -out COPY" (for a key, "openssl pkey")';

function readPem(file: string): string {
  const pem = readText(file, NOT_PEM);
  if (!pem.includes(BEGIN)) throw new Error(`${file} is not a PEM file`);
  return pem;
}

function isCutOff(pem: string): boolean {
  const lastBlock = pem.split(/^-----BEGIN/m).at(-1) as string;
  const lastLine = pem.slice(pem.lastIndexOf("\n") + 1);
  const cutInBeginLine = lastLine !== "" && BEGIN.startsWith(lastLine);
  return cutInBeginLine || !/^-----END .*-----/m.test(lastBlock);
}

/** Returns the first block of a kind. Deno's parsers, unlike its TLS, do not skip other blocks or surrounding text. */
function firstBlock(pem: string, kind: RegExp): string {
  return pem.match(kind)?.[0] ?? "";
}

/** Returns the first certificate in the text, if that can be parsed. */
function parseCertificate(pem: string): X509Certificate | undefined {
  try {
    return new crypto.X509Certificate(firstBlock(pem, CERTIFICATE_BLOCK));
  } catch {
    return undefined;
  }
}

/** Node does not report such damage in a CA file: it uses the certificates before it, and drops the rest. */
function isDamaged(pem: string): boolean {
  const certificates = pem.match(CERTIFICATE_BLOCK) ?? [];
  return isCutOff(pem) || !certificates.every(parseCertificate);
}

function checkCa(ca: string): void {
  if (!parseCertificate(ca)) throw new Error("it has no valid certificate");
}

function parseKey(key: string): KeyObject {
  try {
    // A TLS context tries the empty passphrase on an encrypted key, so this check must too.
    return crypto.createPrivateKey({ key: firstBlock(key, KEY_BLOCK), passphrase: "" });
  } catch (cause) {
    throw new Error("the second file has no valid, unencrypted private key", { cause });
  }
}

function checkKeyPair(cert: string, key: string): void {
  const certificate = parseCertificate(cert);
  if (!certificate) throw new Error("the first file has no valid certificate");
  const privateKey = parseKey(key);

  // A TLS context compares the two only if they are of the same algorithm.
  const matches = certificate.checkPrivateKey(privateKey);
  if (!matches) throw new Error("the certificate does not match the key");
  configureTls({ cert, key }); // throws for a malformed chain or a weak key
}

/** Files that are valid only together: the CA file, or the certificate and its key. */
class Part {
  /** The last valid content of each file. */
  pems: string[];
  /** Set while the files are unusable. It names them. */
  problem?: string;

  /** The first version may have damaged blocks that Node skips, because there is no better one to keep. */
  constructor(private readonly files: string[], private readonly check: (...pems: string[]) => void) {
    this.pems = files.map(readPem);
    if (files.length === 0) return;

    try {
      check(...this.pems);
    } catch (cause) {
      throw new Error(`cannot use ${files.join(" and ")}: ${messageOf(cause)}`, { cause });
    }
  }

  /** Reads the files again, and returns whether a new version has taken effect. */
  reload(): boolean {
    this.problem = undefined;
    try {
      const pems = this.files.map(readPem);
      if (pems.every((pem, i) => pem === this.pems[i])) return false;

      // Files that have been damaged since the start must still be able to rotate.
      const newlyDamaged = pems.some(isDamaged) && !this.pems.some(isDamaged);
      if (newlyDamaged) throw new Error("a PEM block is cut off or malformed");
      this.check(...pems);
      this.pems = pems;
      return true;
    } catch (error) {
      this.problem = `using the last valid version of ${this.files.join(" and ")}: ${messageOf(error)}`;
      return false;
    }
  }
}

function describeProblems(parts: Part[]): string {
  return parts.flatMap(({ problem }) => problem ?? []).join("; ");
}

export class TlsFiles {
  readonly #ca: Part;
  readonly #keyPair: Part;
  #security: Security;

  /** Takes the paths of the files, and throws unless they can be loaded. */
  constructor(ca?: string, cert?: string, key?: string) {
    if (!ca) {
      throw new Error('no CA to verify the servers; specify a CA file, or "system" for the CAs that Node trusts');
    }
    if (!cert !== !key) throw new Error("a client certificate and its private key must be specified together");

    this.#ca = new Part(ca === "system" ? [] : [ca], checkCa);
    this.#keyPair = new Part(cert && key ? [cert, key] : [], checkKeyPair);
    this.#security = this.#configure();
  }

  /** Returns the settings for a new connection, and warns of the parts that have just become unusable. */
  load(observer: Observer): Security {
    const parts = [this.#ca, this.#keyPair];
    const validBefore = parts.filter(({ problem }) => !problem);

    // The parts are independent, so that a broken key cannot keep a removed CA trusted.
    const caChanged = this.#ca.reload();
    const keyPairChanged = this.#keyPair.reload();
    if (caChanged || keyPairChanged) this.#security = this.#configure();

    const newProblems = describeProblems(validBefore);
    if (newProblems) observer.warn(newProblems);
    return { ...this.#security, fileProblems: describeProblems(parts) };
  }

  #configure(): Security {
    const [ca] = this.#ca.pems;
    const [cert, key] = this.#keyPair.pems;
    return configureTls({ ca, cert, key });
  }
}
