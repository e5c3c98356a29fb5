// The official TypeScript client for holdfast. README.md is its manual, and wire/PROTOCOL.md its specification.
//
// From the bottom up:
//   - wire encodes frames. A session sends them over a connection, and health detects that its node is silent.
//   - sessions keeps one with each node. discovery decides when to dial, and connector does so, with a handshake.
//     hosts has the names that it dials, and identity checks the cluster that it finds.
//   - acquire gets a grant, and orphans cleans up after it. call repeats the other requests until they are answered.
//   - lock keeps a lease, deliver prepares a call's locks, job runs a function under them, and release gives them back.
//   - scheduled prepares the calls whose jobs the cluster lists, and record stores the success of `once`.
//   - runtime is what the calls of one client share, and client is the public API.
//
// Invariants:
//   - A request is built immediately before it is written, and is possibly sent from then on (session).
//   - Only HeldLock.checkExpiry decides whether a lease is valid, and it always reads the clock.
//   - A promise that no caller awaits never rejects.
//   - Leases and maximum holds use time.now. Minimum holds and release delays use realtime.monotonic.
//   - Node's modules come from node, and timers from realtime, so that bundlers and mocks change nothing.

export type {
  CallOptions, ClientOptions, Held, Hooks, KeyState, Lock, LockOptions, LockSet, Logger, OnceOptions, OnceResult,
  Operation, ReleaseOptions, TlsOptions,
} from "./api";
export { Client } from "./client";
// A caller's declarations must be able to name the result of `acquire`.
export type { Disposes } from "./dispose";
export {
  BusyError, ClosedError, HoldfastError, IndeterminateError, LockLostError, NotHeldError, NotRecordedError,
  RefusedError, TimeoutError, UnavailableError, UnknownRunError, UnsupportedError, WrongClusterError,
} from "./errors";
export type { Holder } from "./wire";
