// The frames of wire/PROTOCOL.md. Only this file knows their letters and the positions of their fields. It does no I/O,
// and expects requests to have been validated.

import { Buffer } from "./node";

/** Of the protocol. */
const VERSION = 2;
/** The lowest revision of a node that knows every request of this client. It is that of release 0.20. */
export const MIN_REVISION = 4;
export const UNLIMITED = 0xffffffff;
/** The longest wait or lease of version 1. */
export const MAX_SHORT_MS = 255_000;
/** The owner of a ping that asks the leader to identify itself. Its first six bytes spell "leader". */
export const PROBE_OWNER = 0x6c65616465720000n;
/** The owner of a hello that subscribes, and of the announcements that follow. It spells "standby". */
export const STANDBY_OWNER = 0x7374616e64627900n;
/** The owner of a view whose address lists the voters. It spells "members". */
export const MEMBERS_OWNER = 0x6d656d6265727300n;
/** The flag of a result that makes the cluster list its job. */
const SCHEDULED = 1 << 16;
const NEWLINE = 0x0a;

// The ops have the names of the Go package wire. Those with Ext take milliseconds.
// The enums are const, so the compiler inlines their values.
export const enum RequestOp {
  Acquire = "A",
  AcquireExt = "X",
  Release = "R",
  ReleaseAfter = "D",
  Run = "Y",
  Report = "J",
  Success = "Z",
  Keep = "K",
  KeepExt = "L",
  Find = "F",
  Holders = "W",
  Hello = "H",
  Secret = "U",
  Cancel = "C",
  Ping = "P",
}

export const enum ReplyOp {
  Acquired = "A",
  Granted = "G",
  Done = "D",
  Timeout = "T",
  Busy = "B",
  Released = "R",
  Kept = "K",
  NotHeld = "N",
  State = "S",
  Page = "O",
  Welcome = "I",
  Known = "U",
  Pong = "P",
  Leader = "L",
  View = "V",
  Moved = "M",
  Refused = "E",
}

/** The codes of the refusals that the client treats specially. */
export const enum RefusalCode {
  BadLease = 2,
  BadVersion = 6,
  SessionLimit = 16,
  UnknownRun = 17,
}

/** How a scheduled job has ended. */
export const enum JobResult {
  Succeeded = 1,
  Failed = 2,
  Stopped = 3,
  Overran = 4,
  Lost = 5,
  NotStarted = 7,
}

export type Request =
  | { op: RequestOp.Acquire; wait: number; lease: number; key: string }
  | {
    op: RequestOp.AcquireExt;
    waitMs: number;
    leaseMs: number;
    limit: number;
    queuedMs: number;
    key: string;
    value: string;
  }
  | { op: RequestOp.Run; waitMs: number; leaseMs: number; periodMs: number; callMs: number; key: string; value: string }
  | { op: RequestOp.Release; token: bigint; key: string }
  | { op: RequestOp.ReleaseAfter; delayMs: number; token: bigint; key: string }
  | { op: RequestOp.Report; delayMs: number; token: bigint; result: JobResult; key: string }
  | {
    op: RequestOp.Success;
    delayMs: number;
    token: bigint;
    periodMs: number;
    callMs: number;
    ageMs: number;
    key: string;
  }
  | { op: RequestOp.Keep; lease: number; token: bigint; key: string }
  | { op: RequestOp.KeepExt; leaseMs: number; token: bigint; key: string }
  | { op: RequestOp.Find; holder: bigint; key: string }
  | { op: RequestOp.Holders; waitMs: number; version: bigint; after: bigint; key: string }
  | { op: RequestOp.Hello; label: string }
  | { op: RequestOp.Secret; secret: string }
  | { op: RequestOp.Cancel | RequestOp.Ping };

/** One grant of a key. */
export interface Holder {
  token: bigint;
  /** The correlation ID of its acquire. */
  owner: bigint;
  slot: number;
  /** 1 for an exclusive lock, and Infinity for a shared one. */
  limit: number;
  /** What is left of the lease, or of the delay. */
  remainingMs: number;
  /** Whether it was released with a delay: the key stays taken, but the token no longer works. */
  released: boolean;
  label: string;
  value: string;
}

export interface GrantReply {
  op: ReplyOp.Acquired | ReplyOp.Granted;
  token: bigint;
  waitedMs: number;
  slot: number;
}

/** Tells a subscribed session which node leads. */
export interface ViewReply {
  op: ReplyOp.View;
  epoch: bigint;
  node: bigint;
  spreadMs: number;
  leads: boolean;
  address: string;
}

/** A part of a key's holders. */
export interface PageReply {
  op: ReplyOp.Page;
  version: bigint;
  count: number;
  waiters: number;
  /** What to send as `after` for the next page, or 0 on the last one. */
  next: bigint;
  holders: Holder[];
  /** The lease of each token's acquire or last renewal. */
  leasesMs: Map<bigint, number>;
}

/** The job has a recorded success. */
export interface DoneReply {
  op: ReplyOp.Done;
  /** The time since the call that completed the job began, or 0 if the leader does not know it. */
  callMs: number;
  /** The time since the success. */
  ageMs: number;
}

export type Reply = { owner: bigint } & (
  | GrantReply
  | DoneReply
  | ViewReply
  | PageReply
  | { op: ReplyOp.Busy; reason?: string }
  | { op: ReplyOp.Timeout | ReplyOp.Released | ReplyOp.Kept | ReplyOp.NotHeld }
  | { op: ReplyOp.Pong | ReplyOp.Known }
  | { op: ReplyOp.State; token: bigint; holder: bigint; remainingMs: number; waiters: number }
  | { op: ReplyOp.Leader; epoch: bigint; node: bigint }
  | { op: ReplyOp.Moved; address: string }
  | { op: ReplyOp.Refused; code: number; text: string }
  | { op: ReplyOp.Welcome; id: string; revision: number; name: string } // id is hexadecimal, and empty if it is zero
);

/** The ops of the replies that may answer each request. */
const ANSWERS: Record<RequestOp, readonly ReplyOp[]> = {
  [RequestOp.Acquire]: [ReplyOp.Acquired, ReplyOp.Timeout, ReplyOp.Busy, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.AcquireExt]: [ReplyOp.Granted, ReplyOp.Timeout, ReplyOp.Busy, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Run]: [ReplyOp.Granted, ReplyOp.Done, ReplyOp.Timeout, ReplyOp.Busy, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Release]: [ReplyOp.Released, ReplyOp.NotHeld, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.ReleaseAfter]: [ReplyOp.Released, ReplyOp.NotHeld, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Report]: [ReplyOp.Released, ReplyOp.NotHeld, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Success]: [ReplyOp.Released, ReplyOp.Done, ReplyOp.NotHeld, ReplyOp.Busy, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Keep]: [ReplyOp.Kept, ReplyOp.NotHeld, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.KeepExt]: [ReplyOp.Kept, ReplyOp.NotHeld, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Find]: [ReplyOp.State, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Holders]: [ReplyOp.Page, ReplyOp.Timeout, ReplyOp.Busy, ReplyOp.Moved, ReplyOp.Refused],
  [RequestOp.Hello]: [ReplyOp.Welcome, ReplyOp.Refused],
  [RequestOp.Secret]: [ReplyOp.Known, ReplyOp.Refused],
  [RequestOp.Ping]: [ReplyOp.Pong, ReplyOp.Leader, ReplyOp.View, ReplyOp.Moved],
  [RequestOp.Cancel]: [],
};

export function answers(reply: Reply, request: Request): boolean {
  return ANSWERS[request.op].includes(reply.op);
}

/** Reports whether the server may keep the request waiting for its key. */
export function waitsForKey({ op }: Request): boolean {
  return op === RequestOp.Acquire || op === RequestOp.AcquireExt || op === RequestOp.Run || op === RequestOp.Holders;
}

/** Reports whether version 1 can express the duration. */
export function isShort(ms: number): boolean {
  return ms <= MAX_SHORT_MS && ms % 1000 === 0;
}

/** A header field: a bigint has eight bytes, and a number comes with its size. */
type Field = bigint | { readonly size: 1 | 2 | 4; readonly value: number };

const uint8 = (value: number): Field => ({ size: 1, value });
const uint16 = (value: number): Field => ({ size: 2, value });
const uint32 = (value: number): Field => ({ size: 4, value });
/** A time that has passed is rounded down, and stops growing after 49 days. */
const age = (ms: number): Field => uint32(Math.min(Math.floor(ms), 0xffffffff));

function layout(request: Request, owner: bigint): [header: Field[], text: string] {
  switch (request.op) {
    case RequestOp.Acquire:
      return [[uint8(request.wait), uint8(request.lease), owner], request.key];
    case RequestOp.AcquireExt: {
      const { waitMs, leaseMs, limit, queuedMs, key, value } = request;
      const keySize = Buffer.byteLength(key);
      return [[uint32(waitMs), uint32(leaseMs), uint32(limit), uint32(queuedMs), owner, uint16(keySize)], key + value];
    }
    case RequestOp.Run: {
      const { waitMs, leaseMs, periodMs, callMs, key, value } = request;
      const keySize = Buffer.byteLength(key);
      return [[uint32(waitMs), uint32(leaseMs), uint32(periodMs), age(callMs), owner, uint16(keySize)], key + value];
    }
    case RequestOp.Release:
      return [[owner, request.token], request.key];
    case RequestOp.ReleaseAfter:
      return [[uint32(request.delayMs), owner, request.token], request.key];
    case RequestOp.Report:
      return [[uint32(request.delayMs), owner, request.token, uint32(SCHEDULED | request.result)], request.key];
    case RequestOp.Success: {
      const { delayMs, token, periodMs, callMs, ageMs, key } = request;
      const result = uint32(SCHEDULED | JobResult.Succeeded);
      return [[uint32(delayMs), owner, token, result, uint32(periodMs), age(callMs), age(ageMs)], key];
    }
    case RequestOp.Keep:
      return [[uint8(request.lease), owner, request.token], request.key];
    case RequestOp.KeepExt:
      return [[uint32(request.leaseMs), owner, request.token], request.key];
    case RequestOp.Find:
      return [[owner, request.holder], request.key];
    case RequestOp.Holders:
      return [[uint32(request.waitMs), owner, request.version, request.after], request.key];
    case RequestOp.Hello:
      return [[uint8(VERSION), owner], request.label];
    case RequestOp.Secret:
      return [[owner], request.secret];
    default:
      return [[owner], ""];
  }
}

const scratch = new Uint8Array(1564); // the longest request
const scratchView = new DataView(scratch.buffer);
const encoder = new TextEncoder();

export function encode(request: Request, owner: bigint): Uint8Array {
  const [header, text] = layout(request, owner);
  scratch[0] = request.op.charCodeAt(0);
  let size = 1;
  for (const field of header) {
    if (typeof field === "bigint") {
      scratchView.setBigUint64(size, field);
      size += 8;
    } else {
      for (let byte = field.size - 1; byte >= 0; byte--) scratch[size++] = field.value >>> (8 * byte);
    }
  }

  size += encoder.encodeInto(text, scratch.subarray(size)).written ?? 0;
  scratch[size++] = NEWLINE;

  const frame = Buffer.allocUnsafe(size);
  frame.set(scratch.subarray(0, size));
  return frame;
}

/** For each reply, the size of its op and header, and the longest text. */
const SIZES: Record<ReplyOp, { header: number; maxText: number }> = {
  [ReplyOp.Acquired]: { header: 21, maxText: 0 },
  [ReplyOp.Granted]: { header: 25, maxText: 0 },
  [ReplyOp.Done]: { header: 21, maxText: 255 },
  [ReplyOp.Timeout]: { header: 9, maxText: 0 },
  [ReplyOp.Busy]: { header: 9, maxText: 0 },
  [ReplyOp.Released]: { header: 9, maxText: 0 },
  [ReplyOp.Kept]: { header: 9, maxText: 0 },
  [ReplyOp.NotHeld]: { header: 9, maxText: 0 },
  [ReplyOp.State]: { header: 33, maxText: 0 },
  [ReplyOp.Page]: { header: 33, maxText: 16384 },
  [ReplyOp.Welcome]: { header: 26, maxText: 255 },
  [ReplyOp.Known]: { header: 9, maxText: 0 },
  [ReplyOp.Pong]: { header: 9, maxText: 0 },
  [ReplyOp.Leader]: { header: 25, maxText: 0 },
  [ReplyOp.View]: { header: 31, maxText: 512 },
  [ReplyOp.Moved]: { header: 9, maxText: 512 },
  [ReplyOp.Refused]: { header: 10, maxText: 512 },
};

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function expect(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new Error(problem);
}

/** The server answered in HTTP. */
export class WrongPortError extends Error {
  constructor() {
    super("this port speaks HTTP, so it is probably the admin port or the HTTP API: "
      + "use the client port (7420 by default)");
  }
}

/** No reply in this version of the protocol starts with H. */
const HTTP = new TextEncoder().encode("HTTP/");

/** Splits a byte stream into replies. */
export class Decoder {
  #rest?: Uint8Array;

  /** Delivers the replies that the chunk completes. It throws at the first invalid one. */
  push(chunk: Uint8Array, deliver: (reply: Reply) => void): void {
    const data = this.#rest ? Buffer.concat([this.#rest, chunk]) : chunk;
    if (HTTP.every((byte, i) => data[i] === byte)) throw new WrongPortError();

    let start = 0;
    while (start < data.length) {
      const op = String.fromCharCode(data[start] ?? 0) as ReplyOp;
      const sizes = SIZES[op];
      if (!sizes) throw new Error(`unknown op 0x${op.charCodeAt(0).toString(16)}; is this a holdfast client port?`);

      // The header may contain newlines, so the search starts behind it.
      const textStart = start + sizes.header;
      const end = data.indexOf(NEWLINE, textStart);
      const textEnd = end < 0 ? data.length : end;
      expect(textEnd - textStart <= sizes.maxText, "a frame lacks its newline");
      if (end < 0) break;

      const text = end > textStart ? utf8.decode(data.subarray(textStart, end)) : "";
      const header = new DataView(data.buffer, data.byteOffset + start, sizes.header);
      deliver(parse(op, header, text));
      start = end + 1;
    }
    this.#rest = start < data.length ? data.subarray(start) : undefined;
  }
}

function parse(op: ReplyOp, header: DataView, text: string): Reply {
  const u64 = (offset: number) => header.getBigUint64(offset);
  const u32 = (offset: number) => header.getUint32(offset);
  const u8 = (offset: number) => header.getUint8(offset);

  switch (op) {
    case ReplyOp.Acquired:
    case ReplyOp.Granted: {
      expect(u64(9) !== 0n, "a grant has token 0");
      const slot = op === ReplyOp.Granted ? u32(21) : 0;
      return { op, owner: u64(1), token: u64(9), waitedMs: u32(17), slot };
    }
    case ReplyOp.Done:
      return { op, owner: u64(1), callMs: u32(13), ageMs: u32(17) };
    case ReplyOp.State:
      return { op, owner: u64(1), token: u64(9), holder: u64(17), remainingMs: u32(25), waiters: u32(29) };
    case ReplyOp.Leader:
      return { op, owner: u64(1), epoch: u64(9), node: u64(17) };
    case ReplyOp.View:
      expect(u8(29) !== 0, "a view has revision 0");
      return {
        op,
        owner: u64(1),
        epoch: u64(9),
        node: u64(17),
        spreadMs: u32(25),
        leads: u8(30) === 1,
        address: text,
      };
    case ReplyOp.Moved:
      return { op, owner: u64(1), address: text };
    case ReplyOp.Refused:
      expect(u8(1) !== 0, "a refusal has code 0");
      return { op, owner: u64(2), code: u8(1), text };
    case ReplyOp.Welcome: {
      expect(u8(25) !== 0, "a welcome has revision 0");
      const id = (u64(9) << 64n) | u64(17);
      return { op, owner: u64(1), id: id ? id.toString(16).padStart(32, "0") : "", revision: u8(25), name: text };
    }
    case ReplyOp.Page:
      expect(u64(9) !== 0n, "a list of holders has version 0");
      return {
        op,
        owner: u64(1),
        version: u64(9),
        count: u32(17),
        waiters: u32(21),
        next: u64(25),
        ...parsePage(text),
      };
    default:
      return { op, owner: u64(1) };
  }
}

function parsePage(text: string): Pick<PageReply, "holders" | "leasesMs"> {
  const page: unknown = JSON.parse(text);
  expect(Array.isArray(page), "a page of holders is not an array");

  const holders: Holder[] = [];
  const leasesMs = new Map<bigint, number>();
  for (const entry of page as Record<string, unknown>[]) {
    const holder = parseHolder(entry);
    holders.push(holder);
    if (typeof entry.lease_ms === "number") leasesMs.set(holder.token, entry.lease_ms);
  }
  return { holders, leasesMs };
}

function isDecimal(value: unknown): value is string {
  return typeof value === "string" && /^\d{1,20}$/.test(value);
}

function parseHolder(entry: Record<string, unknown>): Holder {
  const { token, owner, slot, limit, remaining_ms: remainingMs, released, label, value } = entry;
  const problem = "a page has an invalid holder";
  expect(isDecimal(token) && isDecimal(owner), problem);
  expect(typeof slot === "number" && typeof limit === "number" && typeof remainingMs === "number", problem);
  expect(typeof released === "boolean" && typeof label === "string" && typeof value === "string", problem);

  return {
    token: BigInt(token),
    owner: BigInt(owner),
    slot,
    limit: limit === UNLIMITED ? Infinity : limit,
    remainingMs,
    released,
    label,
    value,
  };
}
