/**
 * The AbortSignal of a lock. Timers do not run while the event loop is blocked, so an ordinary signal would still
 * look fine to the code that blocked it. This one calls `check`, which may abort it, whenever it is inspected.
 *
 * It is a real AbortSignal, which every API accepts, and is created on first use because that is slow.
 */
export class CheckedSignal {
  /** Set once the signal has aborted. The reason is computed on demand, because errors are slow to create too. */
  #reason?: () => unknown;
  #controller?: AbortController;

  constructor(private readonly check: () => void) {}

  get signal(): AbortSignal {
    this.#controller ??= this.#create();
    return this.#controller.signal;
  }

  abort(reason: () => unknown): void {
    if (this.#reason) return;
    this.#reason = reason;
    this.#controller?.abort(reason());
  }

  #create(): AbortController {
    const controller = new AbortController();
    const { signal } = controller;
    if (this.#reason) controller.abort(this.#reason());

    const checked = (name: keyof AbortSignal) => (): unknown => {
      // Node reads these properties while it aborts the signal.
      if (!this.#reason) this.check();
      return Reflect.get(AbortSignal.prototype, name, signal);
    };
    Object.defineProperties(signal, {
      aborted: { get: checked("aborted") },
      reason: { get: checked("reason") },
      throwIfAborted: {
        value() {
          if (signal.aborted) throw signal.reason;
        },
      },
    });
    return controller;
  }
}
