// Node's own modules. No other file imports them, except for their types. Each `require` has a literal name, which
// bundlers need, and runs only if builtin finds nothing.

import { builtin } from "./builtin";

declare function require(name: string): unknown;

export const { Buffer } = (builtin("node:buffer") ?? require("node:buffer")) as typeof import("node:buffer");
export const crypto = (builtin("node:crypto") ?? require("node:crypto")) as typeof import("node:crypto");
export const dns = (builtin("node:dns/promises") ?? require("node:dns/promises")) as typeof import("node:dns/promises");
export const fs = (builtin("node:fs") ?? require("node:fs")) as typeof import("node:fs");
export const { isIP, Socket } = (builtin("node:net") ?? require("node:net")) as typeof import("node:net");
export const os = (builtin("node:os") ?? require("node:os")) as typeof import("node:os");
export const path = (builtin("node:path") ?? require("node:path")) as typeof import("node:path");
export const { performance } =
  (builtin("node:perf_hooks") ?? require("node:perf_hooks")) as typeof import("node:perf_hooks");
export const timers = (builtin("node:timers") ?? require("node:timers")) as typeof import("node:timers");
export const { scheduler } =
  (builtin("node:timers/promises") ?? require("node:timers/promises")) as typeof import("node:timers/promises");
export const { debuglog } = (builtin("node:util") ?? require("node:util")) as typeof import("node:util");

// These are loaded on demand, because Node 20 cannot build a start-up snapshot that contains them.
export const loadTls = () => (builtin("node:tls") ?? require("node:tls")) as typeof import("node:tls");
export const loadVm = () => (builtin("node:vm") ?? require("node:vm")) as typeof import("node:vm");
