// The parts of Node.js that the client uses, so that it builds with nothing but tsc. AbortSignal and the
// text codecs come from the WebWorker library. None of these types appears in the package's public declarations.

declare module "node:net" {
  export class Socket {
    readonly connecting: boolean;
    readonly writableNeedDrain: boolean;
    connect(options: { host: string; port: number }): this;
    on(event: "data", listener: (data: Uint8Array) => void): this;
    on(event: "error", listener: (error: Error) => void): this;
    on(event: "connect" | "secureConnect" | "drain" | "end" | "close", listener: () => void): this;
    write(data: Uint8Array): boolean;
    setTimeout(ms: number): this;
    setNoDelay(noDelay: boolean): this;
    setKeepAlive(enable: boolean, idleMs: number): this;
    resetAndDestroy(): this;
    destroy(): this;
    unref(): this;
  }
  export function isIP(input: string): number;
}

declare module "node:tls" {
  import { Socket } from "node:net";
  export interface SecureContext { readonly context: unknown }
  export function createSecureContext(options: object): SecureContext;
  export function connect(options: {
    socket: Socket; host: string; servername?: string; secureContext: SecureContext; rejectUnauthorized: boolean;
  }): Socket;
}

declare module "node:timers" {
  export interface Timer { ref(): this; unref(): this; refresh(): this; close(): this }
  export function setTimeout(callback: () => void, ms: number): Timer;
  export function setImmediate(callback: () => void): unknown;
  export function clearTimeout(timer: unknown): void;
}

declare module "node:timers/promises" {
  export const scheduler: { yield?: () => Promise<void> } | undefined;
}

declare module "node:buffer" {
  export const Buffer: {
    from(text: string): Uint8Array;
    allocUnsafe(size: number): Uint8Array;
    byteLength(text: string): number;
    concat(parts: readonly Uint8Array[]): Uint8Array;
    compare(a: Uint8Array, b: Uint8Array): number;
  };
}

declare module "node:crypto" {
  export interface KeyObject { readonly type: string }
  export class X509Certificate {
    constructor(pem: string);
    checkPrivateKey(key: KeyObject): boolean;
  }
  export function createPrivateKey(options: { key: string; passphrase: string }): KeyObject;
  export function randomFillSync<T extends BigUint64Array>(array: T): T;
  export function createHash(algorithm: string): { update(text: string): { digest(): { readBigUInt64BE(): bigint } } };
}

declare module "node:fs" {
  export function openSync(path: string, flags: string): number;
  export function readSync(fd: number, buffer: Uint8Array): number;
  export function closeSync(fd: number): void;
  export function readFileSync(path: string): Uint8Array;
  export function statSync(path: string): { size: number; isCharacterDevice(): boolean };
}

declare module "node:dns/promises" {
  export function lookup(host: string, options: { all: true }): Promise<{ address: string }[]>;
}

declare module "node:os" {
  export function homedir(): string;
  export function hostname(): string;
  export function uptime(): number;
}

declare module "node:perf_hooks" {
  export const performance: { now(): number };
}

declare module "node:module" {
  export function createRequire(path: string): (name: string) => unknown;
}

declare module "node:path" {
  export function resolve(path: string): string;
}

declare module "node:util" {
  export function debuglog(section: string): { (format: string, text: string): void; readonly enabled: boolean };
}

declare module "node:vm" {
  export function runInNewContext(code: string): unknown;
}

declare const process: {
  readonly argv: string[];
  readonly env: Record<string, string | undefined>;
  readonly execPath: string;
  readonly hrtime: { bigint(): bigint };
  readonly pid: number;
  readonly platform: string;
  nextTick(callback: () => void): void;
  emitWarning(warning: string, type: string): void;
  getBuiltinModule?: (name: string) => unknown;
};

// Missing from the WebWorker library of TypeScript 4.8.
interface AbortController {
  abort(reason?: unknown): void;
}
