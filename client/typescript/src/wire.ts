// The frames of wire/PROTOCOL.md. This file does no I/O, and expects requests to have been validated.

import { Buffer } from "./node";

export const UNLIMITED = 0xffffffff;
/** The longest wait or lease of version 1. */
export const MAX_SHORT_MS = 255_000;
/** The owner of a ping that asks the leader to identify itself. Its first six bytes spell "leader". */
export const PROBE_OWNER = 0x6c65616465720000n;
/** The owner of a hello that subscribes, and of the announcements that follow. It spells "standby". */
export const STANDBY_OWNER = 0x7374616e64627900n;
/** The owner of a `V` whose address lists the voters. It spells "members". */
export const MEMBERS_OWNER = 0x6d656d6265727300n;
const NEWLINE = 0x0a;

export type Request =
  | { op: "A"; wait: number; lease: number; key: string }
  | { op: "X"; waitMs: number; leaseMs: number; limit: number; queuedMs: number; key: string; value: string }
  | { op: "R"; token: bigint; key: string }
  | { op: "D"; delayMs: number; token: bigint; key: string }
  | { op: "K"; lease: number; token: bigint; key: string }
  | { op: "L"; leaseMs: number; token: bigint; key: string }
  | { op: "Q"; key: string }
  | { op: "F"; holder: bigint; key: string }
  | { op: "W"; waitMs: number; version: bigint; after: bigint; key: string }
  | { op: "H"; version: number; label: string }
  | { op: "U"; secret: string }
  | { op: "C" | "P" };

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

export type Reply = { owner: bigint } & (
  | { op: "A" | "G"; token: bigint; waitedMs: number; slot: number }
  | { op: "B"; reason?: string }
  | { op: "T" | "R" | "K" | "N" | "P" | "H" | "U" }
  | { op: "S"; token: bigint; holder: bigint; remainingMs: number; waiters: number }
  | { op: "L"; epoch: bigint; node: bigint }
  | { op: "V"; epoch: bigint; node: bigint; spreadMs: number; oldest: number; leads: boolean; address: string }
  | { op: "M"; address: string }
  | { op: "E"; code: number; text: string }
  | { op: "I"; id: string; oldest: number; name: string } // id is hexadecimal, and empty if it is zero
  | { op: "O"; version: bigint; count: number; waiters: number; next: bigint; holders: Holder[] }
);

/** The ops of the replies that may answer each request. */
export const ANSWERS: Record<Request["op"], string> = {
  A: "ATBME", X: "GTBME", R: "RNME", D: "RNME", K: "KNME", L: "KNME",
  Q: "SME", F: "SME", W: "OTBME", H: "HIE", U: "UE", P: "PLVM", C: "",
};

/** Reports whether version 1 can express the duration. */
export function isShort(ms: number): boolean {
  return ms <= MAX_SHORT_MS && ms % 1000 === 0;
}

/** A header field: a bigint has eight bytes, and a number comes with its size. */
type Field = bigint | readonly [size: 1 | 2 | 4, value: number];

function layout(r: Request, owner: bigint): [header: Field[], text: string] {
  switch (r.op) {
    case "A": return [[[1, r.wait], [1, r.lease], owner], r.key];
    case "X": return [
      [[4, r.waitMs], [4, r.leaseMs], [4, r.limit], [4, r.queuedMs], owner, [2, Buffer.byteLength(r.key)]],
      r.key + r.value,
    ];
    case "R": return [[owner, r.token], r.key];
    case "D": return [[[4, r.delayMs], owner, r.token], r.key];
    case "K": return [[[1, r.lease], owner, r.token], r.key];
    case "L": return [[[4, r.leaseMs], owner, r.token], r.key];
    case "Q": return [[owner], r.key];
    case "F": return [[owner, r.holder], r.key];
    case "W": return [[[4, r.waitMs], owner, r.version, r.after], r.key];
    case "H": return [[[1, r.version], owner], r.label];
    case "U": return [[owner], r.secret];
    default: return [[owner], ""];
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
      for (let byte = field[0] - 1; byte >= 0; byte--) scratch[size++] = field[1] >>> (8 * byte);
    }
  }
  size += encoder.encodeInto(text, scratch.subarray(size)).written ?? 0;
  scratch[size++] = NEWLINE;
  const frame = Buffer.allocUnsafe(size);
  frame.set(scratch.subarray(0, size));
  return frame;
}

/** For each reply, the size of its op and header, and the longest text. */
const SIZES: Record<string, readonly [number, number] | undefined> = {
  A: [21, 0], G: [25, 0], T: [9, 0], B: [9, 0], R: [9, 0], K: [9, 0], N: [9, 0], P: [9, 0], U: [9, 0],
  H: [10, 0], S: [33, 0], L: [25, 0], M: [9, 512], E: [10, 512], I: [26, 255], O: [33, 16384], V: [31, 512],
};

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function expect(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new Error(problem);
}

/** The server answered in HTTP. */
export class WrongPortError extends Error {
  constructor() {
    super("this port speaks HTTP, so it is probably the admin port or the HTTP API: use the client port (7420 by default)");
  }
}

/** No valid reply starts like this, because the version in an `H` is 1. */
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
      const op = String.fromCharCode(data[start] ?? 0);
      const sizes = SIZES[op];
      if (!sizes) throw new Error(`unknown op 0x${op.charCodeAt(0).toString(16)}; is this a holdfast client port?`);
      // The header may contain newlines, so the search starts behind it.
      const textStart = start + sizes[0];
      const end = data.indexOf(NEWLINE, textStart);
      expect((end < 0 ? data.length : end) - textStart <= sizes[1], "a frame lacks its newline");
      if (end < 0) break;
      const text = end > textStart ? utf8.decode(data.subarray(textStart, end)) : "";
      deliver(parse(op, new DataView(data.buffer, data.byteOffset + start, sizes[0]), text));
      start = end + 1;
    }
    this.#rest = start < data.length ? data.subarray(start) : undefined;
  }
}

function parse(op: string, header: DataView, text: string): Reply {
  const u64 = (offset: number) => header.getBigUint64(offset);
  const u32 = (offset: number) => header.getUint32(offset);
  switch (op) {
    case "A":
    case "G":
      expect(u64(9) !== 0n, "a grant has token 0");
      return { op, owner: u64(1), token: u64(9), waitedMs: u32(17), slot: op === "G" ? u32(21) : 0 };
    case "S":
      return { op, owner: u64(1), token: u64(9), holder: u64(17), remainingMs: u32(25), waiters: u32(29) };
    case "L":
      return { op, owner: u64(1), epoch: u64(9), node: u64(17) };
    case "V":
      expect(header.getUint8(29) !== 0, "a view has oldest version 0");
      return {
        op, owner: u64(1), epoch: u64(9), node: u64(17), spreadMs: u32(25), oldest: header.getUint8(29),
        leads: header.getUint8(30) === 1, address: text,
      };
    case "M":
      return { op, owner: u64(1), address: text };
    case "E":
      expect(header.getUint8(1) !== 0, "a refusal has code 0");
      return { op, owner: u64(2), code: header.getUint8(1), text };
    case "H":
      expect(header.getUint8(1) === 1, "a hello has a version other than 1");
      return { op, owner: u64(2) };
    case "I": {
      expect(header.getUint8(25) !== 0, "a welcome has oldest version 0");
      const id = (u64(9) << 64n) | u64(17);
      return { op, owner: u64(1), id: id ? id.toString(16).padStart(32, "0") : "", oldest: header.getUint8(25), name: text };
    }
    case "O":
      expect(u64(9) !== 0n, "a list of holders has version 0");
      return { op, owner: u64(1), version: u64(9), count: u32(17), waiters: u32(21), next: u64(25), holders: parsePage(text) };
    default:
      return { op: op as "T", owner: u64(1) };
  }
}

function parsePage(text: string): Holder[] {
  const page: unknown = JSON.parse(text);
  expect(Array.isArray(page), "a page of holders is not an array");
  const isDecimal = (v: unknown): v is string => typeof v === "string" && /^\d{1,20}$/.test(v);
  return page.map((entry: Record<string, unknown>) => {
    const { token, owner, slot, limit, remaining_ms: remainingMs, released, label, value } = entry;
    expect(
      isDecimal(token) && isDecimal(owner) && typeof slot === "number" && typeof limit === "number" &&
        typeof remainingMs === "number" && typeof released === "boolean" && typeof label === "string" && typeof value === "string",
      "a page has an invalid holder",
    );
    return {
      token: BigInt(token), owner: BigInt(owner), slot, limit: limit === UNLIMITED ? Infinity : limit,
      remainingMs, released, label, value,
    };
  });
}
