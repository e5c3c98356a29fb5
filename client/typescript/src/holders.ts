// Listing the holders of a key, page by page.

import type { KeyState } from "./api";
import type { Connector } from "./connector";
import { needsVersion2, quote, UnavailableError } from "./errors";
import { call, TRANSPORT_TIMEOUT_MS } from "./requests";
import { now } from "./time";
import type { Signals } from "./time";
import { ReplyOp, RequestOp } from "./wire";

const WATCH_WAIT_MS = 30_000;
/** How often a list of several pages is read before one that changed meanwhile is accepted. */
const MAX_LISTINGS = 3;

/** Writes bigints as decimal strings, which JSON.stringify refuses to do. */
function toJSON(this: object): object {
  return Object.fromEntries(Object.entries(this).map(([name, value]) => [name, typeof value === "bigint" ? String(value) : value]));
}

/** The method is not enumerable, so the objects still compare equal to plain ones. */
function serializable(state: KeyState): KeyState {
  for (const each of [state, ...state.holders]) Object.defineProperty(each, "toJSON", { value: toJSON, configurable: true, writable: true });
  return state;
}

/** Reads the state of a key. Unless `known` is 0, it first waits for another version, and may return that one. */
export async function listHolders(connector: Connector, key: string, known: bigint, signals: Signals): Promise<KeyState> {
  const name = () => `list the holders of ${quote(key)}`;
  const readPage = async (version: bigint, after: bigint) => {
    const waitMs = version === 0n ? 0 : WATCH_WAIT_MS;
    const { reply } = await call(connector, {
      name, signals, deadline: now() + waitMs + TRANSPORT_TIMEOUT_MS, attemptTimeoutMs: waitMs + 1000, background: waitMs > 0,
      check(session) {
        if (!session.peer) throw needsVersion2("listing or watching holders");
      },
      build: () => ({ op: RequestOp.Holders, waitMs, version, after, key }),
    });
    if (reply.op !== ReplyOp.Page || (reply.next !== 0n && reply.next <= after)) throw new UnavailableError(`${name()}: the list does not advance`);
    return reply;
  };

  for (let listing = 1; ; listing++) {
    let page = await readPage(listing === 1 ? known : 0n, 0n);
    const state = { holders: page.holders, waiters: page.waiters, version: page.version };
    if (state.version === known) return serializable(state);
    while (page.next !== 0n && (state.version !== 0n || listing === MAX_LISTINGS)) {
      page = await readPage(0n, page.next);
      state.holders.push(...page.holders);
      if (page.version !== state.version) state.version = 0n;
    }
    if (state.version !== 0n || listing === MAX_LISTINGS) return serializable(state);
  }
}
