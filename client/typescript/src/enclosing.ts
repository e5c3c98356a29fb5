// A program under `holdfast lock` cannot get the key that its wrapper holds. It would time out, take that for another
// machine's run, and do nothing. So its acquire is refused. This is the rule enclosing-lock in wire/PROTOCOL.md.

import { call } from "./call";
import type { Connector } from "./connector";
import { quote, RefusedError } from "./errors";
import { fs } from "./node";
import type { Signals } from "./time";
import { ReplyOp, RequestOp } from "./wire";
import type { Holder } from "./wire";

/** The name of the process through which `holdfast lock` runs its job. */
const WATCHDOG = "job-watchdog";

interface Process {
  name: string;
  parent: number;
  session: number;
  ignoresHangup: boolean;
}

export interface EnclosingGrant {
  key: string;
  token: bigint;
  /** Tokens repeat across clusters; the random owner does not. */
  owner: bigint;
  /** The holder, as PID@NAMESPACE. */
  holder: string;
}

interface Wanted {
  key: string;
  limit: number;
  deadline: number;
  signals: Signals;
}

/** Returns the grants that the environment lists. It skips malformed entries. */
export function readEnclosing(): EnclosingGrant[] {
  const entries = (process.env._HOLDFAST_LOCKS ?? "").split(/\s+/).filter(Boolean);
  return entries.flatMap((entry) => {
    const fields = new URLSearchParams(entry);
    const token = parseId(fields.get("token"));
    const owner = parseId(fields.get("owner"));
    return token && owner ? [{ key: fields.get("key") ?? "", token, owner, holder: fields.get("process") ?? "" }] : [];
  });
}

function parseId(text: string | null): bigint | undefined {
  if (text === null || !/^\d+$/.test(text)) return undefined;
  const id = BigInt(text);
  return id < 2n ** 64n ? id : undefined;
}

/** Returns the grants of a key whose holders may be waiting for this process. */
export function enclosingGrants(all: readonly EnclosingGrant[], key: string): EnclosingGrant[] {
  return all.filter((grant) => grant.key === key && !isDetachedFrom(grant.holder));
}

/** Whether the holder is known not to wait for this process, which does not descend from it or belongs to a daemon. */
function isDetachedFrom(holder: string): boolean {
  const [holderPid, namespace] = holder.split("@");
  try {
    if (namespace !== fs.readlinkSync("/proc/self/ns/pid")) return false;

    const adopted: Process[] = []; // a daemon is an orphan, and therefore the child of a watchdog
    let child = readProcess(process.pid);
    while (child.parent !== Number(holderPid)) {
      if (child.parent <= 1) return true;
      const parent = readProcess(child.parent);
      if (parent.name === WATCHDOG) adopted.push(child);
      child = parent;
    }

    const wrapper = readProcess(child.parent);
    return adopted.some((each) => each.session !== wrapper.session || (each.ignoresHangup && !wrapper.ignoresHangup));
  } catch {
    return false; // without Linux's /proc, it cannot be known
  }
}

function readProcess(pid: number): Process {
  const stat = fs.readFileSync(`/proc/${pid}/stat`, "latin1");
  const nameEnd = stat.lastIndexOf(")");
  const fields = stat.slice(nameEnd + 2).split(" ").map(Number);
  const ignoredSignals = fields[30] ?? 0;
  return {
    name: stat.slice(stat.indexOf("(") + 1, nameEnd),
    parent: fields[1] ?? 0,
    session: fields[3] ?? 0,
    ignoresHangup: ignoredSignals % 2 === 1,
  };
}

/**
 * Throws if the grants alone leave no room for the acquire. The environment does not prove that, because a grant may
 * have ended or belong to another cluster.
 */
export async function refuseIfEnclosed(connector: Connector, grants: EnclosingGrant[], wanted: Wanted): Promise<void> {
  const oldest = grants.map(({ token }) => token).reduce((a, b) => (a < b ? a : b));
  const holders = await holdersFrom(connector, oldest, wanted);

  const encloses = ({ token, owner }: Holder) => grants.some((grant) => grant.token === token && grant.owner === owner);
  const parents = holders.filter((holder) => encloses(holder) && !holder.released);
  if (parents.length < Math.min(wanted.limit, ...parents.map(({ limit }) => limit))) return;

  throw new RefusedError(`acquire ${quote(wanted.key)}: a parent "holdfast lock" holds this key until this program `
    + 'exits; remove one of the two locks, or start a service with "setsid -f"');
}

/** Returns one page of holders. After a refusal it returns none, so that the acquire reports its own outcome. */
async function holdersFrom(connector: Connector, token: bigint, { key, deadline, signals }: Wanted): Promise<Holder[]> {
  try {
    const { reply } = await call(connector, {
      name: () => `acquire ${quote(key)}`,
      signals,
      deadline,
      build: () => ({ op: RequestOp.Holders, waitMs: 0, version: 0n, after: token - 1n, key }),
    });
    return reply.op === ReplyOp.Page ? reply.holders : [];
  } catch (error) {
    if (error instanceof RefusedError) return [];
    throw error;
  }
}
