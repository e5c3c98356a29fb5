// Endpoints and the options of a client.

import type { SecureContext } from "node:tls";
import type { ClientOptions, TlsOptions } from "./api";
import { messageOf, quote, RefusedError } from "./errors";
import { checkDuration, checkOptions, checkText } from "./input";
import { isIP, loadTls, os } from "./node";
import { Observer } from "./observer";

const DEFAULT_PORT = 7420;

export interface Address {
  host: string;
  port: number;
  /** host:port */
  name: string;
}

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

/** Parses `host`, `host:port`, `:port` or an IPv6 address, with or without `tcp://` and a trailing slash. */
export function parseAddress(input: string): Address {
  const invalid = (problem: string) => new RefusedError(
    `${quote(input)} is not a valid address: ${problem}; use host or host:port, as in 10.0.0.1:${DEFAULT_PORT}`);
  let text = input.trim().replace(/^tcp:\/\//i, "");
  if (text.includes("://")) throw invalid("only the scheme tcp:// is supported, and TLS is an option of the client");
  text = text.replace(/\/+$/, "");
  if (isIP(text.replace(/:\d{4,5}$/, "")) === 6 && /:\d{4,5}$/.test(text)) throw invalid("an IPv6 address needs brackets before a port");
  if (isIP(text) === 6) text = `[${text}]`;
  const match = /^(?:\[(.+)\]|([\w.-]*))(?::(\d+))?$/.exec(text);
  if (!match || text === "") throw invalid("it is malformed");
  const host = (match[1] ?? match[2]) || "localhost";
  const port = Number(match[3] ?? DEFAULT_PORT);
  if (!isIP(host) && (match[1] || /^[\d.]+$/.test(host))) throw invalid(`${quote(host)} is neither a host name nor an IP address`);
  if (port < 1 || port > 65535) throw invalid("the port is not between 1 and 65535");
  return { host, port, name: host.includes(":") ? `[${host}]:${port}` : `${host}:${port}` };
}

export function parseEndpoints(endpoints: unknown): Address[] {
  const lists: unknown[] = Array.isArray(endpoints) ? endpoints : [endpoints];
  const addresses = lists.flatMap((list) => {
    if (typeof list !== "string") throw new RefusedError(`an endpoint must be a string, but has type ${typeof list}`);
    return list.split(/[\s,]+/).filter(Boolean).map(parseAddress);
  });
  if (addresses.length === 0) throw new RefusedError(`no endpoints; name at least one node, as in 10.0.0.1:${DEFAULT_PORT}`);
  return addresses;
}

export function configureTls(options: TlsOptions): Security {
  checkOptions(options, ["ca", "cert", "key", "servername"]);
  const { ca, cert, key, servername } = options;
  for (const [name, pem] of Object.entries({ ca, cert, key })) {
    // Node ignores a ca that is not PEM, and then trusts no server.
    if (pem !== undefined && !(pem instanceof Uint8Array ? new TextDecoder().decode(pem) : String(pem)).includes("-----BEGIN")) {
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
      // Trust an issuing CA without its root, as the other clients do. Node before 20.18 and 22.9 ignores this.
      allowPartialTrustChain: ca !== undefined,
    });
    return { secureContext, servername };
  } catch (cause) {
    throw new RefusedError(`load the TLS options: ${messageOf(cause)}`, { cause });
  }
}

function defaultLabel(): string {
  const program = process.argv[1]?.split(/[\\/]/).pop() ?? "node";
  const clip = (text: string) => [...text.replace(/[\p{Cc}\p{Surrogate}]/gu, "?")].slice(0, 40).join("");
  return `${os.hostname().slice(0, 64)}/${clip(program)}/${process.pid}`;
}

export const CLIENT_OPTIONS = ["clusterName", "connectTimeoutMs", "label", "secret", "tls", "onWarning", "logger", "hooks", "releaseOnClose"];

const always = <T>(value: T) => () => value;

export function configure(endpoints: unknown, options: ClientOptions): Config {
  checkOptions(options, CLIENT_OPTIONS);
  const { clusterName = "", connectTimeoutMs = 1000, label = defaultLabel(), secret, tls, releaseOnClose = false } = options;
  if (typeof releaseOnClose !== "boolean") throw new RefusedError("releaseOnClose must be true or false");
  return {
    releaseOnClose,
    endpoints: parseEndpoints(endpoints),
    clusterName: checkText("clusterName", clusterName, 0, 255),
    connectTimeoutMs: checkDuration("connectTimeoutMs", connectTimeoutMs, 1),
    label: checkText("the label", label, 0, 255),
    secret: always(secret === undefined ? undefined : checkText("the secret", typeof secret === "string" ? secret.trim() : secret, 1, 255)),
    tls: always(tls ? configureTls(tls === true ? {} : tls) : undefined),
    observer: new Observer(options),
  };
}

/** Parses an address that a node has sent. */
export function validAddress(text: string): Address | undefined {
  try {
    return parseAddress(text);
  } catch {
    return undefined;
  }
}
