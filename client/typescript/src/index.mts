// The entry point for `import`. It shares the code of the one for `require`, so a program has one set of classes.

import holdfast from "./index.js";

export default holdfast;
export * from "./index.js";
// A bundler can pass on the exports of a CommonJS module only if they are named.
export {
  BusyError, Client, ClosedError, HoldfastError, IndeterminateError, LockLostError, NotHeldError, NotRecordedError,
  RefusedError, TimeoutError, UnavailableError, UnknownRunError, UnsupportedError, WrongClusterError,
} from "./index.js";
