// What `acquire` and `acquireAll` return. The client refers to a handle only weakly, so it can tell when no code can
// release the lock any more. The program learns of a loss through the handle, which reports that to the lock.

import type { Lock, LockSet, ReleaseOptions } from "./api";
import { onDispose } from "./dispose";
import { NotHeldError } from "./errors";
import { runningHook } from "./hookrun";
import type { HeldLock } from "./lock";
import type { HeldLockSet } from "./lockset";

class Handle {
  readonly #target: HeldLock | HeldLockSet;
  readonly #acquiredBy = runningHook();

  constructor(target: HeldLock | HeldLockSet) {
    this.#target = target;
  }

  /** Whether the caller is the program. A hook may only log the state of a lock that it has not acquired itself. */
  get #tells(): boolean {
    const hook = runningHook();
    return hook === undefined || hook === this.#acquiredBy;
  }

  get held(): boolean {
    const { held } = this.#target;
    if (!held && this.#tells) this.#target.markTold();
    return held;
  }

  get signal(): AbortSignal {
    if (this.#tells) this.#target.markTold();
    return this.#target.signal;
  }

  async renew(): Promise<void> {
    const tells = this.#tells; // a hook may end before its renewal does
    try {
      await this.#target.renew();
    } catch (error) {
      if (tells && error instanceof NotHeldError) this.#target.markTold();
      throw error;
    }
  }

  release(options?: ReleaseOptions): Promise<void> {
    return this.#target.release(options);
  }

  guardJob(): void {
    if (#target in this) this.#target.guardJob(); // a mocking library may inspect the prototype
  }

  dispose(): Promise<void> {
    return this.#target.dispose();
  }

  toJSON(): object {
    return this.#target.toJSON();
  }
}

onDispose(Handle, (handle) => handle.dispose(), (handle) => handle.guardJob());

export class LockHandle extends Handle implements Lock {
  readonly key: string;
  readonly token: bigint;
  readonly slot: number;

  constructor(lock: HeldLock) {
    super(lock);
    this.key = lock.key;
    this.token = lock.token;
    this.slot = lock.slot;
    lock.handle = new WeakRef(this);
  }
}

export class LockSetHandle extends Handle implements LockSet {
  readonly keys: readonly string[];
  readonly #locks: HeldLockSet;

  constructor(locks: HeldLockSet) {
    super(locks);
    this.keys = locks.keys;
    this.#locks = locks;
    locks.handle = new WeakRef(this);
  }

  token(key: string): bigint {
    return this.#locks.token(key);
  }
}
