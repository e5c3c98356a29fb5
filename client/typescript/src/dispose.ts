// Support for `await using`. A caller's compiler knows Symbol.asyncDispose only if its `lib` has that.

/** AsyncDisposable if the caller's compiler knows Symbol.asyncDispose, and otherwise an empty type. */
export type Disposes = { [Key in SymbolConstructor["asyncDispose" & keyof SymbolConstructor]]: () => Promise<void> };

/**
 * Makes `await using` call `enter` with an instance of the class when it is declared, and `dispose` at the end of its
 * block.
 */
export function onDispose<T extends object>(
  kind: { prototype: T },
  dispose: (instance: T) => Promise<void>,
  enter?: (instance: T) => void,
): void {
  function method(this: T): Promise<void> {
    return dispose(this);
  }
  function define(target: object, value: unknown): void {
    Object.defineProperty(target, Symbol.asyncDispose, { value, configurable: true, writable: true });
  }

  define(kind.prototype, method);
  if (!enter) return;

  // The declaration reads the method, and gives no other sign of itself.
  Object.defineProperty(kind.prototype, Symbol.asyncDispose, {
    get(this: T) {
      enter(this);
      return method;
    },
    set(this: T, replacement: unknown) {
      define(this, replacement);
    },
  });
}
