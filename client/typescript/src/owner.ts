// Owners, the numbers that pair a reply with its request.

import { crypto, fs } from "./node";

let counter = 0n;

/** Returns an owner for any request but an acquire. It only has to be unique within a session. */
export function nextOwner(): bigint {
  return ++counter;
}

/**
 * Returns the owners of acquires, which also identify their grants, and so must differ between all processes.
 * They come from the kernel, and none may be saved for later: every process that is restored from one memory image
 * would repeat a counter, a pool, and OpenSSL's generator behind node:crypto.
 */
export function freshOwners(count: number): bigint[] {
  if (count === 0) return [];

  const owners = new BigUint64Array(count);
  const filled = readKernel(new Uint8Array(owners.buffer));
  if (!filled) {
    // Windows, or a sandbox. The clocks and the process ID set restored processes apart.
    const salt = `${process.hrtime.bigint()} ${Date.now()} ${process.pid}`;
    crypto.randomFillSync(owners).forEach((random, i) => {
      owners[i] = crypto.createHash("sha256").update(`${random} ${salt}`).digest().readBigUInt64BE();
    });
  }
  return Array.from(owners, (owner) => owner || 1n); // 0 stands for no owner
}

/** Opens the device each time, because a descriptor does not survive in a start-up snapshot. */
function readKernel(bytes: Uint8Array): boolean {
  if (process.platform === "win32") return false;

  let fd: number | undefined;
  try {
    fd = fs.openSync("/dev/urandom", "r");
    return fs.readSync(fd, bytes) === bytes.length;
  } catch {
    return false;
  } finally {
    if (fd !== undefined) fs.closeSync(fd);
  }
}
