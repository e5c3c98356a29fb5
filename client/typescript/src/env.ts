// A client's settings from the variables that the holdfast command reads (docs/guide.md).

import type { ClientOptions, Environment } from "./api";
import { parseEndpoints } from "./config";
import type { Config } from "./config";
import { messageOf, quote, RefusedError } from "./errors";
import { checkDuration, checkText } from "./input";
import { os, path } from "./node";
import { readText } from "./textfile";
import { TlsFiles } from "./tlsfiles";

/** The units of the command's durations, in milliseconds. A capital M could mean months. */
const UNITS: [RegExp, number][] = [
  [/^ns$/i, 1e-6], [/^[uµμ]s$/i, 1e-3], [/^(ms|msecs?|milliseconds?)$/i, 1], [/^(s|secs?|seconds?)$/i, 1000],
  [/^m$/, 60_000], [/^(mins?|minutes?)$/i, 60_000], [/^(h|hrs?|hours?)$/i, 3_600_000], [/^(d|days?)$/i, 86_400_000],
];

/** Parses "3" (seconds), "500ms", "1m30s" or "2 sec". */
function parseDuration(text: string): number {
  let total = 0;
  const terms = text.trim().replace(/^\+/, "").replace(/^[\d.]+$/, "$&s");
  const rest = terms.replace(/(\d+\.?\d*|\.\d+)\s*(\p{L}+)\s*/guy, (_, count: string, unit: string) => {
    total += Number(count) * (UNITS.find(([pattern]) => pattern.test(unit))?.[1] ?? NaN);
    return "";
  });
  if (rest || !(total > 0)) throw new Error(`${quote(text)} is not a positive duration, such as 3s or 500ms`);
  return checkDuration("the timeout", Math.ceil(total), 1);
}

function readSecret(file: string): string {
  const secret = readText(file).trim();
  if (secret === "") throw new Error(`${file} is empty`);
  if (secret.includes("\n")) throw new Error(`${file} has more than one line`);
  return checkText("the secret", secret, 1, 255);
}

/** Reads a value now, and again on each use. The last one stays while its files are invalid, as during a rotation. */
function follow<T>(read: () => T): () => T {
  let value = read();
  return () => {
    try {
      value = read();
    } catch {
      // If the old value no longer works, the handshake reports that.
    }
    return value;
  };
}

function naming<T>(variables: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw new RefusedError(`${variables}: ${messageOf(cause)}`, { cause });
  }
}

/** Returns what the variables specify and the caller's options do not. */
export function readEnv(env: Environment, given: ClientOptions): {
  endpoints: string; options: ClientOptions; credentials: Partial<Pick<Config, "secret" | "tls">>;
} {
  // An environment file with CRLF leaves a carriage return on each value.
  const text = (name: string) => env[`HOLDFAST_${name}`]?.replace(/[\r\n]+$/, "") || undefined;
  // Absolute, because the program may change its working directory before the file is read again.
  const file = (name: string) => text(name) && path.resolve((text(name) as string).replace(/^~(?=\/)/, () => os.homedir()));

  const endpoints = text("ENDPOINTS");
  if (!endpoints) throw new RefusedError("HOLDFAST_ENDPOINTS is not set: list the nodes' client addresses, for example 127.0.0.1:7420");
  naming("HOLDFAST_ENDPOINTS", () => parseEndpoints(endpoints));

  const options = { ...given };
  const timeout = text("CONNECT_TIMEOUT");
  options.clusterName ??= naming("HOLDFAST_CLUSTER_NAME", () => checkText("the name", text("CLUSTER_NAME") ?? "", 0, 255));
  if (timeout) options.connectTimeoutMs ??= naming("HOLDFAST_CONNECT_TIMEOUT", () => parseDuration(timeout));

  const credentials: Partial<Pick<Config, "secret" | "tls">> = {};
  const secret = file("SECRET_FILE");
  const pems = [text("TLS_CA") === "system" ? "system" : file("TLS_CA"), file("TLS_CERT"), file("TLS_KEY")] as const;
  if (secret && given.secret === undefined) credentials.secret = naming("HOLDFAST_SECRET_FILE", () => follow(() => readSecret(secret)));
  if (pems.some(Boolean) && given.tls === undefined) {
    const files = naming("HOLDFAST_TLS_CA, HOLDFAST_TLS_CERT, HOLDFAST_TLS_KEY", () => new TlsFiles(...pems));
    credentials.tls = (observer) => files.load(observer);
  }
  return { endpoints, options, credentials };
}
