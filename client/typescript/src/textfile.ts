// Reading the small text files that hold a client's credentials.

import { fs, os, path } from "./node";

const MAX_FILE_BYTES = 1 << 20;
/** A longer value is more likely a key in base64 than a path. */
const MAX_QUOTED_PATH_BYTES = 255;
/** A secret may stand in the quotes that "docker --env-file" keeps. A part of a longer name does not count. */
const SECRET_OR_PEM = /(?<![\w-])hf_[\w-]{43}(?![\w-])|-----BEGIN/;

/** Returns a path that errors may quote. Refuses a value that may be a secret, unless a file has that name. */
export function absolutePath(value: string): string {
  const file = path.resolve(value.replace(/^~(?=\/)/, () => os.homedir()));
  const mayBeSecret = new TextEncoder().encode(value).length > MAX_QUOTED_PATH_BYTES || SECRET_OR_PEM.test(value);
  if (!mayBeSecret) return file;

  try {
    fs.statSync(file);
    return file;
  } catch (error) {
    // Node's error has the name in its message, stack and path, so it cannot be the cause.
    const { code, errno, syscall } = error as NodeJS.ErrnoException;
    const message = "cannot open the file (name omitted, because it may be a secret); "
      + "give the path of a file, not its contents";
    throw Object.assign(new Error(message), { code, errno, syscall });
  }
}

/** Reads a text file in UTF-8, and returns it with LF and without byte-order marks. */
export function readText(file: string, ifBinary = "is not UTF-8 text; save it as UTF-8"): string {
  const stats = fs.statSync(file);
  if (stats.isDirectory() || stats.isCharacterDevice() || stats.size > MAX_FILE_BYTES) {
    throw new Error(`${file} is not a small text file; check the path`);
  }

  const bytes = fs.readFileSync(file);
  let text: string;
  try {
    text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new Error(`${file} ${ifBinary}`, { cause });
  }
  // UTF-16 without a byte-order mark passes for UTF-8.
  if (text.includes("\0")) throw new Error(`${file} ${ifBinary}`);

  // Files that were concatenated have a byte-order mark at the start of each part.
  return text.replace(/\r\n?/g, "\n").replace(/^\ufeff+/gm, "");
}
