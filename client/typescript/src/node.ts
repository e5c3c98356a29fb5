// Node's own modules. No other file imports them, except for their types. The compiler would turn an import into
// `require`, which a bundle in the ES module format does not have.

export const { AsyncLocalStorage } = process.getBuiltinModule("node:async_hooks");
export const { Buffer } = process.getBuiltinModule("node:buffer");
export const crypto = process.getBuiltinModule("node:crypto");
export const dns = process.getBuiltinModule("node:dns/promises");
export const fs = process.getBuiltinModule("node:fs");
export const { isIP, Socket } = process.getBuiltinModule("node:net");
export const os = process.getBuiltinModule("node:os");
export const path = process.getBuiltinModule("node:path");
export const { performance } = process.getBuiltinModule("node:perf_hooks");
export const timers = process.getBuiltinModule("node:timers");
export const { scheduler } = process.getBuiltinModule("node:timers/promises");
export const { debuglog } = process.getBuiltinModule("node:util");

// These are loaded on demand, because many programs need neither.
export const loadTls = () => process.getBuiltinModule("node:tls");
export const loadVm = () => process.getBuiltinModule("node:vm");
