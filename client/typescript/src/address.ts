// The syntax of endpoints, and of the addresses that nodes send.

import { quote, RefusedError } from "./errors";
import { isIP } from "./node";

const DEFAULT_PORT = 7420;
const EXAMPLE = `10.0.0.1:${DEFAULT_PORT}`;
/** Captures a host in brackets or one without, and the port. */
const HOST_AND_PORT = /^(?:\[(.+)\]|([\w.-]*))(?::(\d+))?$/;
/** At the end of an IPv6 address, this is more likely a port than the last group. */
const LIKELY_PORT = /:\d{4,5}$/;
/** The start of a query, of a fragment, or of an option as in the connection strings of other products. */
const OPTION_START = /[?#]|[;&][\w.-]+=|(?:password|pwd|secret|token)(?:=|%3D)/i;
/** A secret may follow an option's start, or its own prefix. */
const SECRET_START = new RegExp(`${OPTION_START.source}|hf_(?=[\\w-]{20})`, "i");
const SECRET = /(?<![\w-])hf_[\w-]{43}(?![\w-])/;

export interface Address {
  host: string;
  port: number;
  /** host:port */
  name: string;
}

/** Parses `host`, `host:port`, `:port` or an IPv6 address, with or without `tcp://` and a trailing slash. */
function parseAddress(input: string): Address {
  const invalid = (problem: string) =>
    new RefusedError(`${quote(input)} is not a valid address: ${problem}; use host or host:port, as in ${EXAMPLE}`);

  let text = input.trim().replace(/^tcp:\/\//i, "");
  if (text.includes("://")) throw invalid("only the scheme tcp:// is supported, and TLS is an option of the client");
  text = text.replace(/\/+$/, "");

  const lacksBrackets = LIKELY_PORT.test(text) && isIP(text.replace(LIKELY_PORT, "")) === 6;
  if (lacksBrackets) throw invalid("an IPv6 address needs brackets before a port");
  if (isIP(text) === 6) text = `[${text}]`;

  const match = HOST_AND_PORT.exec(text);
  if (!match || text === "") throw invalid("it is malformed");
  const [, bracketedHost, plainHost, portText] = match;
  const host = (bracketedHost ?? plainHost) || "localhost";
  const port = Number(portText ?? DEFAULT_PORT);

  if (SECRET.test(host)) throw invalid("it has a secret"); // a lookup would send it to a DNS server
  const meantAsIp = bracketedHost !== undefined || /^[\d.]+$/.test(host);
  if (meantAsIp && !isIP(host)) throw invalid(`${quote(host)} is neither a host name nor an IP address`);
  if (port < 1 || port > 65535) throw invalid("the port is not between 1 and 65535");
  return { host, port, name: host.includes(":") ? `[${host}]:${port}` : `${host}:${port}` };
}

/** Parses a list that is separated by commas or spaces, or an array of such lists. */
export function parseEndpoints(endpoints: unknown): Address[] {
  const lists: unknown[] = Array.isArray(endpoints) ? endpoints : [endpoints];
  const items = lists.flatMap((list) => {
    if (typeof list !== "string") throw new RefusedError(`an endpoint must be a string, but has type ${typeof list}`);
    return list.split(/[\s,]+/).filter(Boolean);
  });
  if (items.length === 0) throw new RefusedError(`no endpoints; name at least one node, as in ${EXAMPLE}`);

  try {
    return items.map(parseAddress);
  } catch (error) {
    const list = items.join(","); // a separator in a password splits its address
    const shown = withoutSecrets(list);
    if (shown === list) throw error;
    throw new RefusedError(`${quote(shown)} is not a valid address (a part is omitted, because it may be a secret); `
      + "use host:port, without credentials or options");
  }
}

/** Returns the addresses with "..." in place of what precedes the last "@", and of what follows SECRET_START. */
function withoutSecrets(list: string): string {
  const at = list.lastIndexOf("@");
  // The "@" may end a password, or be a part of an option's value.
  if (at >= 0 && OPTION_START.test(list.slice(0, at))) return "...";

  const shown = at < 0 ? list : `...${list.slice(at)}`;
  const start = SECRET_START.exec(shown);
  return start ? `${shown.slice(0, start.index)}${start[0]}...` : shown;
}

/** Parses an address that a node has sent. */
export function validAddress(text: string): Address | undefined {
  try {
    return parseAddress(text);
  } catch {
    return undefined;
  }
}
