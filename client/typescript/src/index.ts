// The official TypeScript client for holdfast. README.md is its manual, and wire/PROTOCOL.md its specification.
//
// From the bottom up: wire encodes frames, session is one connection, sessions keeps one with each node, discovery
// decides when to dial, handshake and cluster do so, requests and acquire carry out calls, backlog repeats releases,
// lock keeps a lease, lockset delivers a call's locks, and client is the public API.
//
// Invariants:
//   - A request is built immediately before it is written, and is possibly sent from then on (session).
//   - Only HeldLock.check decides whether a lease is valid, and it always reads the clock.
//   - A promise that no caller awaits never rejects.
//   - Node's modules come from node, and timers from realtime, so that bundlers and mocks change nothing.

export type {
  CallOptions, ClientOptions, Held, Hooks, KeyState, Lock, LockOptions, LockSet, Logger, Operation, ReleaseOptions, TlsOptions,
} from "./api";
export { Client } from "./client";
export {
  BusyError, ClosedError, HoldfastError, IndeterminateError, LockLostError, NotHeldError, RefusedError, TimeoutError,
  UnavailableError, UnsupportedError, WrongClusterError,
} from "./errors";
export type { Holder } from "./wire";
