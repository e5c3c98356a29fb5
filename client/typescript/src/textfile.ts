// Reading the small text files that hold a client's credentials.

import { fs } from "./node";

const MAX_FILE_BYTES = 1 << 20;

/** Recognizes UTF-16 by its byte-order mark, or by the zero byte of an ASCII character. */
function detectEncoding(bytes: Uint8Array): string {
  if (bytes[0] === 0xfe || bytes[0] === 0) return "utf-16be";
  if (bytes[0] === 0xff || bytes[1] === 0) return "utf-16le";
  return "utf-8";
}

/** Reads a text file as editors and shells save it: also with byte-order marks, with CRLF or in UTF-16. */
export function readText(file: string): string {
  const stats = fs.statSync(file);
  if (stats.isCharacterDevice() || stats.size > MAX_FILE_BYTES) {
    throw new Error(`${file} is not a small text file; check the path`);
  }

  const bytes = fs.readFileSync(file);
  const text = new TextDecoder(detectEncoding(bytes), { fatal: true }).decode(bytes);
  // Files that were concatenated have a byte-order mark at the start of each part.
  return text.replace(/\r\n?/g, "\n").replace(/^\ufeff+/gm, "");
}
