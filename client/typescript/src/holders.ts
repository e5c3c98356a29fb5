// Listing the holders of a key, page by page, and looking up the lease of one of them.

import type { KeyState } from "./api";
import { call, MAX_ATTEMPT_TIMEOUT_MS, TRANSPORT_TIMEOUT_MS } from "./call";
import type { Connector } from "./connector";
import { quote, UnavailableError } from "./errors";
import { DEFAULT_LEASE_MS } from "./input";
import type { GrantRef } from "./requests";
import { now } from "./time";
import type { Signals } from "./time";
import { ReplyOp, RequestOp } from "./wire";
import type { PageReply } from "./wire";

const WATCH_WAIT_MS = 30_000;
/** How often a list of several pages is read before one that changed meanwhile is accepted. */
const MAX_LISTINGS = 3;

/** Which holders a page is about. */
interface Selector {
  key: string;
  /** Unless it is 0, the server waits until the holders differ from this version. */
  version: bigint;
  /** Only those with a higher token are listed. */
  after: bigint;
}

/** Writes bigints as decimal strings, which JSON.stringify refuses to do. */
function toJSON(this: object): object {
  const convert = (value: unknown) => (typeof value === "bigint" ? String(value) : value);
  return Object.fromEntries(Object.entries(this).map(([name, value]) => [name, convert(value)]));
}

/** The method is not enumerable, so the objects still compare equal to plain ones. */
function serializable(state: KeyState): KeyState {
  for (const each of [state, ...state.holders]) {
    Object.defineProperty(each, "toJSON", { value: toJSON, configurable: true, writable: true });
  }
  return state;
}

/** Reads the state of a key. Unless `known` is 0, it first waits for another version, and may return that one. */
export async function listHolders(
  connector: Connector,
  key: string,
  known: bigint,
  signals: Signals,
): Promise<KeyState> {
  for (let listing = 1; ; listing++) {
    const version = listing === 1 ? known : 0n; // a repeated listing does not wait again
    let page = await readPage(connector, { key, version, after: 0n }, signals);
    const state = { holders: page.holders, waiters: page.waiters, version: page.version };
    if (state.version === known) return serializable(state);

    let startOver = false;
    while (page.next !== 0n && !startOver) {
      page = await readPage(connector, { key, version: 0n, after: page.next }, signals);
      state.holders.push(...page.holders);
      if (page.version !== state.version) {
        state.version = 0n; // the pages are not of one instant
        startOver = listing < MAX_LISTINGS;
      }
    }
    if (!startOver) return serializable(state);
  }
}

/**
 * Returns the lease for a renewal that names none: the grant's own, in whole seconds (rule own-lease). A page may be
 * stale, so the default applies to a token that it does not list, and only the keep can say "not held".
 */
export async function readLease(
  connector: Connector,
  { key, token }: GrantRef,
  deadline: number,
  signals: Signals,
): Promise<number> {
  const { reply } = await call(connector, {
    name: () => `renew ${quote(key)}`,
    signals,
    deadline,
    build: () => ({ op: RequestOp.Holders, waitMs: 0, version: 0n, after: token - 1n, key }),
  });

  const leaseMs = reply.op === ReplyOp.Page ? reply.leasesMs.get(token) : undefined;
  return leaseMs ? Math.ceil(leaseMs / 1000) * 1000 : DEFAULT_LEASE_MS;
}

async function readPage(connector: Connector, { key, version, after }: Selector, signals: Signals): Promise<PageReply> {
  const name = () => `list the holders of ${quote(key)}`;
  const waitMs = version === 0n ? 0 : WATCH_WAIT_MS;
  const { reply } = await call(connector, {
    name,
    signals,
    deadline: now() + waitMs + TRANSPORT_TIMEOUT_MS,
    attemptTimeoutMs: waitMs + MAX_ATTEMPT_TIMEOUT_MS,
    background: waitMs > 0,
    build: () => ({ op: RequestOp.Holders, waitMs, version, after, key }),
  });

  // A page that points backwards would make the listing endless.
  const advances = reply.op === ReplyOp.Page && (reply.next === 0n || reply.next > after);
  if (!advances) throw new UnavailableError(`${name()}: the list does not advance`);
  return reply;
}
