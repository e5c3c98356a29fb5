// The options of a client, validated and with their defaults.

import type { SecureContext, SecureContextOptions } from "node:tls";
import { parseEndpoints } from "./address";
import type { Address } from "./address";
import type { ClientOptions, TlsOptions } from "./api";
import { messageOf, RefusedError } from "./errors";
import { checkDuration, checkOptions, checkText } from "./input";
import { loadTls, os } from "./node";
import { Observer } from "./observer";

export interface Security {
  secureContext: SecureContext;
  servername?: string;
  /** Names the unusable files whose last valid version is in the context, if there are any. */
  fileProblems?: string;
}

export interface Config {
  endpoints: Address[];
  clusterName: string;
  connectTimeoutMs: number;
  label: string;
  releaseOnClose: boolean;
  /** This and tls are called for each connection. */
  secret(): string | undefined;
  tls(observer: Observer): Security | undefined;
  observer: Observer;
}

function isPem(content: unknown): boolean {
  const text = content instanceof Uint8Array ? new TextDecoder().decode(content) : String(content);
  return text.includes("-----BEGIN");
}

export function configureTls(options: TlsOptions): Security {
  checkOptions(options, ["ca", "cert", "key", "servername"]);
  const { ca, cert, key, servername } = options;
  for (const [name, pem] of Object.entries({ ca, cert, key })) {
    // Node ignores a ca that is not PEM, and then trusts no server.
    if (pem !== undefined && !isPem(pem)) {
      throw new RefusedError(`tls.${name} is not PEM; pass the contents of the file, not its path`);
    }
  }
  if (!cert !== !key) throw new RefusedError("tls.cert and tls.key belong together; pass both");
  if (servername !== undefined) checkText("tls.servername", servername, 1, 255);

  try {
    const secureContext = loadTls().createSecureContext({
      ca,
      cert,
      key,
      minVersion: "TLSv1.2",
      // Trust an issuing CA without its root, as the other clients do.
      allowPartialTrustChain: ca !== undefined,
    } as SecureContextOptions); // Node accepts any Uint8Array, although its types ask for a Buffer
    return { secureContext, servername };
  } catch (cause) {
    throw new RefusedError(`load the TLS options: ${messageOf(cause)}`, { cause });
  }
}

function defaultLabel(): string {
  const program = process.argv[1]?.split(/[\\/]/).pop() ?? "node";
  // A label has at most 255 bytes, and a code point takes up to four.
  const codePoints = [...program.replace(/[\p{Cc}\p{Surrogate}]/gu, "?")];
  const shortProgram = codePoints.slice(0, 40).join("");
  return `${os.hostname().slice(0, 64)}/${shortProgram}/${process.pid}`;
}

export const CLIENT_OPTIONS = [
  "clusterName", "connectTimeoutMs", "label", "secret", "tls", "onWarning", "logger", "hooks", "releaseOnClose",
];

function fixedSecret(option: unknown): Config["secret"] {
  if (option === undefined) return () => undefined;

  const trimmed = typeof option === "string" ? option.trim() : option;
  const secret = checkText("the secret", trimmed, 1, 255);
  return () => secret;
}

function fixedTls(option: ClientOptions["tls"]): Config["tls"] {
  if (!option) return () => undefined;

  const security = configureTls(option === true ? {} : option);
  return () => security;
}

export function configure(endpoints: unknown, options: ClientOptions): Config {
  checkOptions(options, CLIENT_OPTIONS);
  const { clusterName = "", connectTimeoutMs = 1000, label = defaultLabel(), releaseOnClose = false } = options;
  if (typeof releaseOnClose !== "boolean") throw new RefusedError("releaseOnClose must be true or false");

  return {
    releaseOnClose,
    endpoints: parseEndpoints(endpoints),
    clusterName: checkText("clusterName", clusterName, 0, 255),
    connectTimeoutMs: checkDuration("connectTimeoutMs", connectTimeoutMs, 1),
    label: checkText("the label", label, 0, 255),
    secret: fixedSecret(options.secret),
    tls: fixedTls(options.tls),
    observer: new Observer(options),
  };
}
