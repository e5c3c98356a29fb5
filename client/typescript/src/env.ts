// A client's settings from the variables that the holdfast command reads (docs/clients.md).

import { parseEndpoints } from "./address";
import type { ClientOptions, Environment } from "./api";
import type { Config } from "./config";
import { messageOf, quote, RefusedError } from "./errors";
import { checkDuration, checkText } from "./input";
import { absolutePath, readText } from "./textfile";
import { TlsFiles } from "./tlsfiles";

type Credentials = Partial<Pick<Config, "secret" | "tls">>;

interface EnvSettings {
  endpoints: string;
  options: ClientOptions;
  /** These read files, which no option can express. */
  credentials: Credentials;
}

/** The units of the command's durations, in milliseconds. A capital M could mean months. */
const UNITS: [RegExp, number][] = [
  [/^ns$/i, 1e-6],
  [/^[uµμ]s$/i, 1e-3],
  [/^(ms|msecs?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
];

/** Parses "3" (seconds), "500ms", "1m30s" or "2 sec". */
function parseDuration(text: string): number {
  const unsigned = text.trim().replace(/^\+/, "");
  const withUnits = /^[\d.]+$/.test(unsigned) ? `${unsigned}s` : unsigned;

  // Consume one number and its unit after the other. An unknown unit makes the total NaN.
  let total = 0;
  const rest = withUnits.replace(/(\d+\.?\d*|\.\d+)\s*(\p{L}+)\s*/guy, (_, count: string, unit: string) => {
    const unitMs = UNITS.find(([pattern]) => pattern.test(unit))?.[1] ?? NaN;
    total += Number(count) * unitMs;
    return "";
  });

  const valid = rest === "" && total > 0;
  if (!valid) throw new Error(`${quote(text)} is not a positive duration, such as 3s or 500ms`);
  return checkDuration("the timeout", Math.ceil(total), 1);
}

function readSecret(file: string): string {
  const secret = readText(file).trim();
  if (secret === "") throw new Error(`${file} is empty`);
  if (secret.includes("\n")) throw new Error(`${file} has more than one line`);
  return checkText("the secret", secret, 1, 255);
}

/** Reads the secret now, and again on each use. The last one stays while its file is invalid, as during a rotation. */
function followSecret(file: string): () => string {
  let secret = readSecret(file);
  return () => {
    try {
      secret = readSecret(file);
    } catch {
      // If the old secret no longer works, the handshake reports that.
    }
    return secret;
  };
}

/** Calls `read`, and names the variables in its error. */
function naming<T>(variables: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw new RefusedError(`${variables}: ${messageOf(cause)}`, { cause });
  }
}

/** Returns a variable's value unless it is empty. An environment file with CRLF leaves a carriage return on each. */
function textOf(value: string | undefined): string | undefined {
  return value?.replace(/[\r\n]+$/, "") || undefined;
}

/** Returns an absolute path, because the program may change its working directory before the file is read again. */
function pathOf(env: Environment, variable: string): string | undefined {
  const text = textOf(env[variable]);
  return text && naming(variable, () => absolutePath(text));
}

function readCredentials(env: Environment, given: ClientOptions): Credentials {
  const credentials: Credentials = {};
  const secret = given.secret === undefined ? pathOf(env, "HOLDFAST_SECRET_FILE") : undefined;
  if (secret) credentials.secret = naming("HOLDFAST_SECRET_FILE", () => followSecret(secret));
  if (given.tls !== undefined) return credentials;

  const ca = textOf(env.HOLDFAST_TLS_CA) === "system" ? "system" : pathOf(env, "HOLDFAST_TLS_CA");
  const cert = pathOf(env, "HOLDFAST_TLS_CERT");
  const key = pathOf(env, "HOLDFAST_TLS_KEY");
  if (ca || cert || key) {
    const files = naming("HOLDFAST_TLS_CA, HOLDFAST_TLS_CERT, HOLDFAST_TLS_KEY", () => new TlsFiles(ca, cert, key));
    credentials.tls = (observer) => files.load(observer);
  }
  return credentials;
}

/** Returns what the variables specify and the caller's options do not. */
export function readEnv(env: Environment, given: ClientOptions): EnvSettings {
  const endpoints = textOf(env.HOLDFAST_ENDPOINTS);
  if (!endpoints) {
    throw new RefusedError(
      "HOLDFAST_ENDPOINTS is not set: list the nodes' client addresses, for example 127.0.0.1:7420",
    );
  }
  naming("HOLDFAST_ENDPOINTS", () => parseEndpoints(endpoints));

  const options = { ...given };
  options.clusterName ??= naming("HOLDFAST_CLUSTER_NAME", () => {
    return checkText("the name", textOf(env.HOLDFAST_CLUSTER_NAME) ?? "", 0, 255);
  });
  const timeout = textOf(env.HOLDFAST_CONNECT_TIMEOUT);
  if (timeout) options.connectTimeoutMs ??= naming("HOLDFAST_CONNECT_TIMEOUT", () => parseDuration(timeout));

  return { endpoints, options, credentials: readCredentials(env, given) };
}
