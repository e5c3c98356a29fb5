// The order of leaders.

/** A node's process, and the latest epoch in which it has led. The epoch is 0 if it has not. */
export interface Term {
  readonly epoch: bigint;
  readonly node: bigint;
}

/**
 * Reports whether `next` is a later leader than `old`, in another process. The epoch alone would not do: a node can be
 * elected again while a session with it stays open.
 */
export function supersedes(next: Term, old: Term): boolean {
  return next.epoch > old.epoch && next.node !== old.node;
}
